/// Derives rates and quantiles from two readings of `/metrics`, and draws them.
enum ChartsScript {
  static let source = #"""
    const chartSeconds = 300;
    const operations = ['get', 'put', 'delete', 'scan'];
    // These include the dashboard's own requests.
    const ignored = ['map', 'status', 'health', 'saga_read', 'end_session', 'admin'];
    let points = [];
    let baseline = null;

    // Sums the request metrics over the levels. Buckets are keyed by their upper bound in seconds.
    function readCounters(text) {
      const counters = new Map();
      const sample = /^kv_(requests_total|request_errors_total|request_duration_seconds_bucket)\{/;
      for (const line of text.split('\n')) {
        const metric = sample.exec(line)?.[1];
        if (!metric) continue;
        const label = name => new RegExp(`[{,]${name}="([^"]*)"`).exec(line)?.[1];
        const operation = label('operation');
        if (ignored.includes(operation)) continue;
        const key = metric === 'request_errors_total' ? 'errors'
          : metric !== 'requests_total' ? Number(label('le').replace('+Inf', 'Infinity'))
          : operations.includes(operation) ? operation : 'other';
        counters.set(key, (counters.get(key) ?? 0) + Number(line.slice(line.lastIndexOf(' '))));
      }
      return counters;
    }

    // Interpolates within a bucket, like histogram_quantile in Prometheus. Returns milliseconds.
    function quantile(buckets, fraction) {
      const rank = fraction * (buckets.at(-1)?.[1] ?? 0);
      if (!rank) return undefined;
      const at = buckets.findIndex(([, count]) => count >= rank);
      const [[lower, below], [upper, count]] = [buckets[at - 1] ?? [0, 0], buckets[at]];
      if (upper === Infinity) return lower * 1000;
      return (lower + (upper - lower) * (rank - below) / (count - below)) * 1000;
    }

    // `text` is null after a failed request. A failure or a counter reset leaves a gap.
    function addReading(text, time) {
      const counters = text === null ? null : readCounters(text);
      const point = {time};
      const isContinuous = counters && baseline && time > baseline.time
        && [...baseline.counters].every(([key, value]) => counters.get(key) >= value);
      if (isContinuous) {
        const increase = key => (counters.get(key) ?? 0) - (baseline.counters.get(key) ?? 0);
        for (const key of [...operations, 'other', 'errors']) {
          point[key] = increase(key) / (time - baseline.time);
        }
        const buckets = [...counters.keys()].filter(key => typeof key === 'number')
          .sort((a, b) => a - b).map(bound => [bound, increase(bound)]);
        Object.assign(point, {p50: quantile(buckets, 0.5), p99: quantile(buckets, 0.99)});
      }
      baseline = counters && {counters, time};
      points = [...points.filter(old => old.time > time - chartSeconds), point];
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
