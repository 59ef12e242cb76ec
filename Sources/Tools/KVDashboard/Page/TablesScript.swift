/// Renders the tables of the dashboard from `/v1/status`.
enum TablesScript {
  static let source = #"""
    function showNodes(status) {
      const states = {
        up: ['good', 'up'], waits: ['warn', 'lacks leaders'], starting: ['warn', 'starting'],
        down: ['bad', 'no response'], refused: ['bad', 'refused']};
      const held = new Map();
      for (const id of (status.partitions ?? []).flatMap(partition => partition.replicas)) {
        held.set(id, (held.get(id) ?? 0) + 1);
      }
      // A node without partitions has only new replicas, which their leaders contact later.
      const state = node =>
        node.state === 'waits' && status.meta_leader && !held.has(node.id) ? 'up' : node.state;
      const known = (value, format) => (value ?? null) === null ? '–' : format(value);
      const expiry = time => time <= status.collected_ms ? marked('bad', 'expired')
        : `${duration(time - status.collected_ms)} left`;
      const numbers = ['Leads', 'Holds', 'Lag', 'Data', 'Free disk', 'Uptime', 'Certificate']
        .map(title => [title, 'number']);
      // A long table scrolls, so it starts with the nodes that need attention.
      const rank = node => status.nodes.length > 10 && state(node) !== 'up' ? 0 : 1;
      const nodes = [...status.nodes].sort((a, b) => rank(a) - rank(b));
      show('nodes', table(['Node', 'State', ...numbers, 'Address', 'Zone', 'Version'], nodes,
        node => [
          node.id ? [swatch(node.id), `n${node.id}`, node.id === status.node ? ' (this)' : '']
            : '–',
          [marked(...states[state(node)]),
            (node.membership ?? 'active') === 'active' ? '' : `, ${node.membership}`],
          known(node.leads, leads => grouped(leads - (node.id === status.meta_leader ? 1 : 0))),
          known(held.get(node.id), grouped), known(node.lag, grouped),
          known(node.state_bytes || undefined, bytes), known(node.free_bytes, bytes),
          known(node.uptime_ms, duration), known(node.certificate_expires_ms, expiry),
          node.address || '–', node.zone || '–', node.version ?? '–'],
        node => [
          node.problem?.split('; nothing was changed')[0], node.reason, node.waits_for,
          node.ap?.alarms ? `ap alarms: ${node.ap.alarms} (see the node's log)` : '',
        ].filter(Boolean).join('; ')));
    }

    // Keyspaces that are always equally available share their rows.
    function showKeyspaces(status) {
      const total = status.partitions.length;
      const share = value => html('td', {},
        value === undefined ? '–' : value === 1 ? marked('good', 'yes')
          : value === 0 ? marked('bad', 'no')
          : marked('warn', `${Math.round(value * total)} of ${total}`));
      const name = keyspace => html('div', {}, html('b', {}, keyspace.name), ' ', html('small', {},
        keyspace.pinned ? `cp, pinned to partition ${keyspace.partition}`
          : keyspace.mode === 'cp' ? 'cp' : `ap, ${keyspace.conflict}, default ${keyspace.level}`,
        keyspace.sloppy ? ', sloppy' : ''));
      const kind = keyspace =>
        keyspace.pinned ? keyspace.partition : keyspace.sloppy ? 'sloppy' : keyspace.mode;
      const rows = [...new Set(['cp', 'ap', ...status.keyspaces.map(kind)])].flatMap(shared => {
        const keyspaces = status.keyspaces.filter(keyspace => kind(keyspace) === shared);
        if (!keyspaces.length) return [];
        const {read, write} = keyspaces[0].availability;
        return Object.keys(read).map((level, at, levels) => html('tr', {},
          at ? null : html('td', {class: 'text', rowspan: levels.length},
            html('div', {class: 'names'}, keyspaces.map(name))),
          html('td', {}, level), share(read[level]), share(write[level])));
      });
      const titles = ['Keyspaces', 'Level', 'Read', 'Write'].map(title => html('th', {}, title));
      show('keyspaces',
        rows.length ? html('table', {}, html('tr', {}, titles), rows) : muted('No keyspaces.'),
        muted(status.meta_leader
          ? `n${status.meta_leader} leads the meta group.` + (status.leaders_gathered_on
            ? ` Partition leaders are gathered on n${status.leaders_gathered_on}.` : '')
          : 'The meta group has no reachable leader. Keyspaces and members cannot be changed.'));
    }

    function showAlarms({alarms}) {
      show('alarms', !alarms.length ? muted('No alarms on the nodes that responded.')
        : table(['Node', 'Alarm', ['Message', 'text']], alarms,
          alarm => [`n${alarm.node}`, marked('warn', alarm.name), alarm.message]));
    }

    function showHints({hints, held_writes: held, holder_advice: advice}) {
      const numbers = ['Records', 'Size', 'Age'].map(title => [title, 'number']);
      show('hints', !hints.length ? muted('No pending hints.')
        : table(['Target', 'Stored on', ...numbers], hints, hint => [
          `n${hint.node}`, `n${hint.kept_by}`, grouped(hint.records), bytes(hint.bytes),
          duration(hint.age_ms)]),
        !held.length ? null : table(['Held on', ...numbers, ['Limit', 'number']], held, holder => [
          `n${holder.held_by}`, grouped(holder.writes), bytes(holder.bytes),
          duration(holder.age_ms), bytes(holder.limit_bytes)]),
        advice.map(text => html('p', {}, marked('warn', text))));
    }

    function showMoves({moves}) {
      show('moves',
        muted(moves.settled ? 'Nothing is moving.'
          : `${moves.moving.length} moving, ${moves.queued} queued.`),
        moves.obstacles.map(text => html('p', {}, marked('warn', text))),
        !moves.moving.length ? null
          : table(['Partition', 'From', 'To', 'Stage', 'Copied'], moves.moving, move => [
            `${move.partition ?? 'meta'}`, nodeNames(move.from), nodeNames(move.to), move.stage,
            !move.bytes ? '–' : [html('progress', {max: 100, value: move.percent}),
              `${move.percent}% of ${bytes(move.bytes)}`]]));
    }

    function workers(queue) {
      if (queue.for !== 'task') return '';
      const last = queue.last_poll_ms;
      const text = last === null ? 'none' : last < 1000 ? 'polling' : `${duration(last)} ago`;
      return queue.lacks_workers ? marked('warn', text) : text;
    }

    function showSagas({sagas, waiting_sagas: queues, collected_ms: now}) {
      const waits = ({waiting: wait}) => !wait ? ''
        : `${wait.for} ${wait.queue ?? wait.step}, ${duration(Math.max(0, now - wait.since_ms))}`;
      const counts = Object.entries(sagas.counts).filter(([, count]) => count)
        .map(([state, count]) => `${grouped(count)} ${state}`).join(', ') || 'No sagas';
      const age = sagas.complete ? `as of ${duration(sagas.age_ms)} ago` : 'so far; still counting';
      show('sagas',
        muted(sagas.age_ms === null ? 'Not counted yet.' : `${counts} (${age}).`),
        sagas.problem ? html('p', {}, marked('warn', `Cannot list sagas: ${sagas.problem}`)) : null,
        !queues.length ? null : table(
          ['Waiting for', ['Keyspace', 'text'], ['Name', 'text'], ['Sagas', 'number'],
            ['Oldest', 'number'], 'Workers'],
          queues, queue => [
            queue.for, queue.keyspace, queue.name, grouped(queue.sagas),
            queue.oldest_ms === null ? '' : duration(queue.oldest_ms), workers(queue)]),
        !sagas.listed.length ? null : table(
          [['ID', 'text'], ['Name', 'text'], 'State', ['Steps', 'number'], ['Age', 'number'],
            ['Waits for', 'text']],
          sagas.listed, saga => [
            saga.id, saga.name, saga.state === 'stuck' ? marked('bad', 'stuck') : saga.state,
            `${saga.steps.filter(step => step.state === 'done').length}/${saga.steps.length}`,
            duration(now - saga.started_ms), waits(saga)]));
    }

    function showPartitions({partitions}) {
      show('partitions', !byId('details').open ? null : table(
        ['Partition', 'Leader', 'Replicas', 'Moving to', ['Size', 'number']], partitions,
        ({partition, leader, replicas, moving_to: next, bytes: size}) => [
          `${partition}`, leader ? `n${leader}` : marked('bad', 'none'), nodeNames(replicas),
          nodeNames(next ?? []), bytes(size)]));
    }
    """#
}
