/// Draws the ring. Each partition is a sector, clockwise from the top.
enum RingScript {
  static let source = #"""
    function showRing({partitions, nodes}) {
      const count = partitions.length;
      const point = (position, radius) => {
        const angle = 2 * Math.PI * position / count;
        return [radius * Math.sin(angle), -radius * Math.cos(angle)].map(value => value.toFixed(2));
      };
      // Sectors of one class form one path, so that 4,096 partitions need few elements.
      const paths = new Map();
      function sector(name, at, outer, inner) {
        const gap = count <= 64 ? count / 600 : 0;
        const [from, middle, to] = [at + gap, at + 0.5, at + 1 - gap];
        const arc = (end, radius, sweep) =>
          `A${radius} ${radius} 0 0 ${sweep} ${point(end, radius)}`;
        paths.set(name, (paths.get(name) ?? '') + `M${point(from, outer)}${arc(middle, outer, 1)}`
          + `${arc(to, outer, 1)}L${point(to, inner)}${arc(middle, inner, 0)}`
          + `${arc(from, inner, 0)}Z`);
      }
      const label = (name, at, radius, text) => {
        const [x, y] = point(at + 0.5, radius);
        return svg('text', {class: name, x, y}, text);
      };
      const silent = new Set(nodes.filter(node => node.problem !== undefined).map(node => node.id));
      const width = Math.min(11, 42 / Math.max(...partitions.map(({replicas}) => replicas.length)));
      const labels = [];
      // If the sectors are too thin for a label, they are grouped by leader.
      const isGrouped = count > 64;
      const ordered = [...partitions].sort((a, b) => isGrouped ? a.leader - b.leader : 0);
      ordered.forEach(({leader, replicas, moving_to: next}, at) => {
        sector(leader ? color(leader) : 'absent', at, 138, 110);
        if (leader && !isGrouped) labels.push(label('leader', at, 124, `${leader}`));
        if (leader && isGrouped && ordered[at - 1]?.leader !== leader) {
          const run = ordered.filter(other => other.leader === leader).length;
          if (run >= count / 64) labels.push(label('leader', at + run / 2, 124, `${leader}`));
        }
        if (next) labels.push(label('', at, 146, '●'));
        [...replicas].sort((a, b) => a - b).forEach((id, track) => {
          const outer = 106 - track * width;
          const name = silent.has(id) ? 'absent' : `replica ${color(id)}`;
          sector(name, at, outer, outer - width + 1.5);
        });
      });
      const led = partitions.filter(({leader}) => leader).length;
      const hatch = svg('pattern',
        {id: 'hatch', width: 5, height: 5, patternUnits: 'userSpaceOnUse',
          patternTransform: 'rotate(45)'},
        svg('line', {y2: 5}));
      show('ring',
        svg('svg',
          {class: 'ring', viewBox: '-153 -153 306 306', role: 'img',
            'aria-label': `${led} of ${count} partitions have a leader`},
          hatch, [...paths].map(([name, d]) => svg('path', {class: name, d})), labels,
          svg('text', {class: 'total', y: -8}, led === count ? `${count}` : `${led}/${count}`),
          svg('text', {y: 16}, 'with a leader')),
        html('small', {}, 'Outer band: leader. Inner bands: replicas. '
          + 'Hatched: no leader or no response. ●: moving.'
          + (isGrouped ? ' Partitions are grouped by leader.' : '')));
    }
    """#
}
