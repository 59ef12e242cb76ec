/// Builds elements and formats values. Strings enter the page only as text nodes.
enum ElementsScript {
  static let source = #"""
    'use strict';
    const byId = id => document.getElementById(id);

    function fill(node, attributes, children) {
      for (const [name, value] of Object.entries(attributes)) node.setAttribute(name, value);
      for (const child of children.flat()) if (child !== null) node.append(child);
      return node;
    }
    const html = (tag, attributes, ...children) =>
      fill(document.createElement(tag), attributes, children);
    const svg = (tag, attributes, ...children) =>
      fill(document.createElementNS('http://www.w3.org/2000/svg', tag), attributes, children);

    // Unchanged content stays in place, so that a selection in it survives a refresh.
    function show(id, ...children) {
      const target = byId(id);
      const next = fill(target.cloneNode(false), {}, children);
      if (!next.isEqualNode(target)) target.replaceChildren(...next.childNodes);
    }

    const muted = text => html('p', {class: 'muted'}, text);
    const marks = {good: '✓', warn: '▲', bad: '✕'};
    const marked = (tone, text) => html('span', {class: tone}, `${marks[tone]} ${text}`);

    // A column is a title, or a title and a class. `note` may return a line to put below a row.
    function table(columns, items, cells, note = () => '') {
      const parts = columns.map(column => [column].flat());
      const cell = (tag, at, content) => html(tag, {class: parts[at][1] ?? ''}, content);
      const rows = items.flatMap(item => [
        html('tr', {}, cells(item).map((content, at) => cell('td', at, content))),
        !note(item) ? null : html('tr', {},
          html('td', {class: 'note', colspan: parts.length}, html('div', {}, note(item))))]);
      const titles = parts.map(([title], at) => cell('th', at, title));
      return html('table', {}, html('tr', {}, titles), rows);
    }

    const grouped = number => number.toLocaleString('en-US');
    const rounded = number => grouped(Number(number.toPrecision(3)));
    const nodeNames = ids => ids.map(id => `n${id}`).join(', ') || '–';
    const color = id => `c${(id - 1) % 8}`;
    const swatch = id => html('span', {class: `swatch ${color(id)}`, 'aria-hidden': true}, '■');

    function bytes(count) {
      const power = Math.min(4, Math.floor(Math.log2(Math.max(1, count)) / 10));
      return `${rounded(count / 1024 ** power)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
    }

    function duration(milliseconds) {
      const seconds = Math.max(0, milliseconds) / 1000;
      const [size, unit] =
        [[86400, 'd'], [3600, 'h'], [60, 'min']].find(([size]) => seconds >= 2 * size) ?? [1, 's'];
      return `${Math.floor(seconds / size)} ${unit}`;
    }
    """#
}
