/// Draws the rates and latencies of `/v1/activity`.
enum ChartsScript {
  static let source = #"""
    const chartSeconds = 300;
    let points = [];

    // A failed request adds an empty point, so that the charts do not look current.
    function setPoints(activity) {
      const milliseconds = value => value === null ? undefined : value / 1000;
      points = activity?.seconds.map((second, time) =>
        ({...second, time, p50: milliseconds(second.p50_us), p99: milliseconds(second.p99_us)}))
        ?? [...points, {time: (points.at(-1)?.time ?? 0) + 1}].slice(-chartSeconds);
    }

    // Each series is a name, a class for its color, and a dash pattern.
    function showChart(id, series) {
      if (!points.length) return;
      const [width, height, left, right, top, bottom] = [byId(id).clientWidth, 150, 52, 14, 8, 20];
      const now = points.at(-1).time;
      const span = [30, 60, 120].find(span => now - points[0].time <= span) ?? chartSeconds;
      const peak =
        Math.max(...series.flatMap(([name]) => points.map(point => point[name] ?? 0))) || 1;
      const magnitude = 10 ** Math.floor(Math.log10(peak / 4));
      const step = [1, 2, 5, 10].map(factor => factor * magnitude).find(step => step * 4 >= peak)
        ?? peak;
      const steps = Math.ceil(peak / step);
      const x = time => (width - right - (now - time) / span * (width - left - right)).toFixed(1);
      const y = value => height - bottom - value / (step * steps) * (height - top - bottom);
      const axes = [];
      for (let at = 0; at <= steps; at++) {
        const level = y(at * step);
        axes.push(svg('line', {class: 'grid', x1: left, x2: width - right, y1: level, y2: level}),
          svg('text', {x: left - 6, y: level + 4, 'text-anchor': 'end'}, rounded(at * step)));
      }
      for (let ago = 0; ago <= span; ago += span / 3) {
        axes.push(svg('text', {x: x(now - ago), y: height - 4, 'text-anchor': 'middle'},
          ago ? `−${ago} s` : 'now'));
      }
      const line = ([, tone, dashes], d) =>
        svg('path', {class: `series ${tone}`, 'stroke-dasharray': dashes, d});
      // A value after a gap starts with a short stroke, so that a single value is visible.
      const trace = name => points.map((point, at) => point[name] === undefined ? ''
        : points[at - 1]?.[name] === undefined ? `M${x(point.time) - 2} ${y(point[name])}h2`
        : `L${x(point.time)} ${y(point[name])}`).join('');
      const latest = name => points.at(-1)[name] === undefined ? '–' : rounded(points.at(-1)[name]);
      show(id,
        svg('svg', {class: 'chart', width, height, role: 'img', 'aria-label': `${id} chart`}, axes,
          series.filter(([name]) => points.some(point => point[name]))
            .map(each => line(each, trace(each[0])))),
        html('div', {class: 'legend'}, series.map(each => html('span', {},
          svg('svg', {width: 24, height: 8}, line(each, 'M0 4h24')),
          `${each[0]} `, html('b', {}, latest(each[0]))))));
    }

    function showCharts() {
      showChart('throughput', [
        ['get', 'c0', 'none'], ['put', 'c1', '7 3'], ['delete', 'c3', '7 2 2 2'],
        ['scan', 'c2', '12 3'], ['other', 'c7', '4 5'], ['errors', 'bad', '2 2']]);
      showChart('latency', [['p50', 'c0', 'none'], ['p99', 'c1', '7 3']]);
    }
    """#
}
