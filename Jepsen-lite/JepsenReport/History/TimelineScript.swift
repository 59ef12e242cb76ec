/// The markup, style and script of the timeline in `HistoryPage`. The script reads the operations
/// from the JSON element `operations`, and draws those in view on a canvas. If the element is
/// marked `data-untimed`, starts and ends only order the events, and the axis shows lines.
enum TimelineScript {
  static let css = """
    h1, p, li { overflow-wrap: anywhere; }
    .operation.marked { fill: none; stroke: var(--ink); stroke-width: 4; }
    #controls { display: flex; flex-wrap: wrap; gap: 6px 10px; align-items: center; }
    #controls * { font: inherit; font-size: 14px; }
    #lanes { max-height: 70vh; overflow-y: auto; border-top: 1px solid var(--rule); }
    canvas { display: block; width: 100%; } #bars { cursor: grab; touch-action: pan-y; }
    #details { min-height: 3em; font-size: 14px; }
    """

  static let controls = """
    <noscript><p>The timeline needs JavaScript.</p></noscript>
    <p id="controls"><button id="in">Zoom in</button><button id="out">Zoom out</button>
    <button id="all">Show all</button><button id="witness" hidden>Show witness</button>
    <label><input id="scaled" type="checkbox"> to scale</label>
    <label>key <input id="key" size="12" placeholder="all"></label></p>
    <canvas id="axis"></canvas>
    <div id="lanes">
    <canvas id="bars" tabindex="0" role="img" aria-label="Operations"></canvas></div>
    <p id="details" class="soft">Scroll or press + and - to zoom. Drag or press the arrow keys to
    move. Point at an operation for its details.</p>
    """

  static let script = """
    'use strict';
    const $ = id => document.getElementById(id);
    const LEFT = 84, ROW = 26, MAXIMUM_ROWS = 200, MAXIMUM_PROCESS_ROWS = 64;
    const COLORS = {
      reading: '#2f7fb8', writing: '#1f8a4c', refused: '#c9483c', unknown: '#e0a100' };
    const all = JSON.parse($('operations').textContent).map(
      ([process, start, end, kind, text, place, mark, ...keys]) => ({
        process, start: BigInt(start), end: end ? BigInt(end) : null, kind, text, place, mark,
        keys }));
    const hasKeys = new Set(all.map(o => o.keys[0])).size > 1;
    const hasTimes = !('untimed' in $('operations').dataset);
    const lines = new Map(hasTimes ? [] : all.flatMap(o => {
      const [, first, last = first] = o.place.match(/([0-9]+)(?: and ([0-9]+))?/);
      return o.end === null ? [[o.start, first]] : [[o.start, first], [o.end, last]];
    }));
    $('scaled').parentElement.hidden = !hasTimes;
    let shown, times, places, rows, from, to, drag;

    // Gives each operation a row, and a span that is either in nanoseconds or in events.
    function arrange() {
      const key = $('key').value;
      shown = all.filter(o => !key || o.keys.includes(key));
      times = [...new Set(shown.flatMap(o => [o.start, o.end ?? o.start]))];
      times.sort((a, b) => a < b ? -1 : 1);
      places = times.map((time, rank) => $('scaled').checked ? Number(time - times[0]) : rank);
      const place = new Map(times.map((time, rank) => [time, places[rank]]));
      const processes = [...new Set(shown.map(o => o.process))];
      processes.sort((a, b) => parseInt(a) - parseInt(b));
      const isPacked = processes.length > MAXIMUM_PROCESS_ROWS;
      // If processes share rows, the witness gets the first ones, so that it fits on one screen.
      rows = isPacked ? shown.filter(o => o.mark).slice(0, 20).map(o => ({ name: o.mark }))
        : processes.map(process => ({ name: 'process ' + process }));
      for (const o of shown) {
        [o.from, o.to] = [place.get(o.start), place.get(o.end ?? o.start)];
        o.row = !isPacked ? processes.indexOf(o.process)
          : rows.findIndex(row => row.name ? row.name === o.mark : row.to < o.from);
        if (o.row < 0) o.row = rows.length < MAXIMUM_ROWS ? rows.push({}) - 1 : MAXIMUM_ROWS - 1;
        // An operation without an end is drawn up to the next one in its row.
        if (rows[o.row].last) rows[o.row].last.next = o.from;
        Object.assign(rows[o.row], { last: o, to: o.to });
        o.next = Infinity;
        o.label = (o.mark ? o.mark + ' · ' : '') + (isPacked ? 'p' + o.process + ' ' : '')
          + (hasKeys && o.keys[0] ? 'key ' + o.keys[0] + ': ' : '') + o.text;
      }
      if (!showWitness()) show(0, places[Math.min(places.length - 1, 60)] ?? 0);
    }

    function show(first, last) {
      const margin = Math.max(1, (last - first) / 10);
      setView(first - margin, last + margin);
    }

    function showWitness() {
      const marked = shown.filter(o => o.mark);
      $('witness').hidden = !marked.length;
      if (!marked.length) return false;
      show(marked[0].from, marked.reduce((last, o) => Math.max(last, o.to), 0));
      $('lanes').scrollTop = (marked[0].row - 3) * ROW;
      return true;
    }

    function setView(first, last) {
      const length = places.at(-1) ?? 0;
      const span = Math.min(Math.max(last - first, 2), length * 1.5 + 4);
      const middle = Math.min(Math.max((first + last) / 2, 0), length);
      [from, to] = [middle - span / 2, middle + span / 2];
      draw();
    }

    let plotWidth;
    const width = () => plotWidth;
    const x = place => Math.min(Math.max(LEFT + (place - from) / (to - from) * width(), 0), 1e4);
    const move = share => setView(from + (to - from) * share, to + (to - from) * share);
    function zoom(factor, share = 0.5) {
      const fixed = from + (to - from) * share;
      if ((to - from) * factor < 2) return;
      setView(fixed - (fixed - from) * factor, fixed + (to - fixed) * factor);
    }

    function context(canvas, height) {
      canvas.style.height = height + 'px';
      canvas.width = canvas.clientWidth * devicePixelRatio;
      canvas.height = height * devicePixelRatio;
      const pen = canvas.getContext('2d');
      pen.scale(devicePixelRatio, devicePixelRatio);
      pen.font = '12px system-ui, sans-serif';
      return pen;
    }

    function draw() {
      const style = getComputedStyle(document.body), color = name => style.getPropertyValue(name);
      const pen = context($('bars'), rows.length * ROW + 4), axis = context($('axis'), 20);
      plotWidth = $('bars').clientWidth - LEFT;
      const right = LEFT + width(), ink = color('--ink');
      axis.fillStyle = color('--soft');
      axis.fillText(hasTimes ? 'time' : 'line', 0, 14);
      pen.fillStyle = color('--rule');
      let free = LEFT;
      places.forEach((place, rank) => {
        if (place < from || place > to || x(place) < free) return;
        const label = lines.get(times[rank]) ?? times[rank].toLocaleString('en-US');
        const size = axis.measureText(label).width;
        if (x(place) + size < right) axis.fillText(label, x(place), 14);
        pen.fillRect(x(place), 0, 1, rows.length * ROW + 4);
        free = x(place) + size + 60;
      });
      const visible = shown.filter(o => o.from <= to && (o.end === null ? o.next : o.to) >= from);
      for (const o of shown) o.box = null;
      for (const o of visible) if (!o.mark) drawBar(pen, o, ink, right);
      for (const o of visible) if (o.mark) drawBar(pen, o, ink, right);
      pen.clearRect(0, 0, LEFT, rows.length * ROW + 4);
      pen.fillStyle = color('--soft');
      rows.forEach((row, n) => pen.fillText(row.name ?? '', 0, n * ROW + 18, LEFT - 6));
    }

    function drawBar(pen, o, ink, right) {
      const left = Math.max(x(o.from), LEFT - 4), top = o.row * ROW + 4;
      const size = Math.max(o.mark ? 6 : 1, x(o.end === null ? o.next : o.to) - left);
      o.box = [left - 3, left + size + 3];
      pen.fillStyle = COLORS[o.kind] + (o.end === null ? '22' : size < 4 ? 'cc' : '55');
      pen.fillRect(left, top, size, ROW - 6);
      if (size >= 4) {
        [pen.strokeStyle, pen.lineWidth] = o.mark ? [ink, 2.5] : [COLORS[o.kind], 1];
        pen.setLineDash(o.end === null ? [4, 3] : []);
        pen.strokeRect(left, top, size, ROW - 6);
      }
      const start = Math.max(left, LEFT) + 4;
      const room = Math.min(left + size, right) - start - 2;
      if (room < 28 && !o.mark) return;
      pen.save();
      pen.beginPath();
      // A bar of the witness that is too short has its name beside it.
      pen.rect(start, top, room < 28 ? 80 : room, ROW);
      pen.clip();
      pen.fillStyle = ink;
      if (o.mark) pen.font = 'bold ' + pen.font;
      if (room < 28) pen.fillText(o.mark, left + size + 4, top + 14);
      else pen.fillText(o.label, start, top + 14);
      pen.restore();
    }

    function describe(event) {
      const row = Math.floor((event.offsetY - 2) / ROW);
      const hits = shown.filter(
        o => o.row === row && o.box && o.box[0] <= event.offsetX && event.offsetX <= o.box[1]);
      const o = hits.find(hit => hit.mark) ?? hits.at(-1);
      if (!o) return;
      $('details').textContent = `${o.mark} process ${o.process}`
        + `${o.keys[0] ? ', key ' + o.keys[0] : ''}: ${o.text}; `
        + (hasTimes ? `time ${o.start} to ${o.end ?? 'unknown'}; ` : '') + o.place;
    }

    const bars = $('bars');
    bars.addEventListener('wheel', event => {
      event.preventDefault();
      if (Math.abs(event.deltaX) > Math.abs(event.deltaY)) return move(event.deltaX / width());
      zoom(event.deltaY > 0 ? 1.25 : 0.8, (event.offsetX - LEFT) / width());
    }, { passive: false });
    bars.onpointerdown = event => { drag = event.clientX; describe(event); };
    bars.onpointermove = event => {
      if (!event.buttons || drag === undefined) return describe(event);
      move((drag - event.clientX) / width());
      drag = event.clientX;
    };
    bars.onpointerup = bars.onpointerleave = () => { drag = undefined; };
    bars.onkeydown = event => ({
      '+': () => zoom(0.5), '=': () => zoom(0.5), '-': () => zoom(2),
      ArrowLeft: () => move(-0.2), ArrowRight: () => move(0.2) })[event.key]?.();
    $('in').onclick = () => zoom(0.5);
    $('out').onclick = () => zoom(2);
    $('all').onclick = () => show(0, places.at(-1) ?? 0);
    $('witness').onclick = showWitness;
    $('scaled').onchange = $('key').oninput = arrange;
    arrange();
    new ResizeObserver(draw).observe($('lanes'));
    """
}
