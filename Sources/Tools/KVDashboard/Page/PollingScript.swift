/// Polls the node, and marks the page as stale while the node does not respond.
enum PollingScript {
  static let source = #"""
    const pollMilliseconds = 1000;
    const timeoutMilliseconds = 4000;
    let latest = null;
    let latestAt = null;

    async function request(path) {
      // The origin leaves out credentials in the page's URL, which fetch would reject.
      const url = new URL(path, location.origin + location.pathname);
      const response =
        await fetch(url, {cache: 'no-store', signal: AbortSignal.timeout(timeoutMilliseconds)});
      if (!response.ok) throw new Error(`HTTP status ${response.status}`);
      return response.text();
    }

    function showVerdict(tone, title, text, isStale) {
      byId('verdict').className = `banner ${tone}${isStale ? ' stale' : ''}`;
      byId('main').className = isStale ? 'stale' : '';
      show('verdict', html('b', {}, `${marks[tone]} ${title}.`), ` ${text}`);
      document.title = `${title} · ${latest?.node ? `n${latest.node} · ` : ''}kvstore`;
    }

    function showStatus(status) {
      const [tone, title] = {
        healthy: ['good', 'Healthy'], degraded: ['warn', 'Degraded'],
        starting: ['warn', 'Starting'],
        unavailable: ['bad', 'Some requests fail']}[status.verdict.state];
      showVerdict(tone, title, status.verdict.text, false);
      show('identity', [
        status.node && `seen from n${status.node}`, status.cluster && `cluster ${status.cluster}`,
        status.cluster && `cluster version ${status.cluster_version}`,
        status.cluster && `replication factor ${status.replication}`,
        status.cluster && `map epoch ${status.epoch}${status.problem ? ' (may be outdated)' : ''}`,
        `updated ${latestAt.toLocaleTimeString()}`].filter(Boolean).join(' · '));
      showNodes(status);
      const sections = {
        keyspaces: showKeyspaces, ring: showRing, partitions: showPartitions, alarms: showAlarms,
        hints: showHints, moves: showMoves, sagas: showSagas, sizes: showSizes, load: showLoad,
        keys: showKeys};
      for (const [id, render] of Object.entries(sections)) {
        if (status.cluster) render(status); else show(id, muted('Unknown without a cluster map.'));
      }
    }

    async function pollStatus() {
      try {
        latest = JSON.parse(await request('v1/status'));
      } catch (error) {
        const cause = error.name === 'TimeoutError' ? 'timeout' : error.message;
        const age = latestAt ? `The data below is from ${latestAt.toLocaleTimeString()}. ` : '';
        showVerdict('bad', 'Stale', `This node does not respond (${cause}). ${age}`
          + 'Retrying; the dashboard of another node may work.', true);
        return;
      }
      latestAt = new Date();
      showStatus(latest);
    }

    async function pollActivity() {
      setPoints(await request('v1/activity').then(JSON.parse).catch(() => null));
      showCharts();
    }

    // A hidden tab puts no load on the cluster.
    async function repeat(poll) {
      try {
        if (!document.hidden) await poll();
      } finally {
        setTimeout(repeat, pollMilliseconds, poll);
      }
    }

    byId('details').addEventListener('toggle', () => latest?.cluster && showPartitions(latest));
    addEventListener('resize', showCharts);
    repeat(pollStatus);
    repeat(pollActivity);
    """#
}
