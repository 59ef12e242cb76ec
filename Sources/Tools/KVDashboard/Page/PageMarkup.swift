/// The static elements of the dashboard. The scripts fill those that have an ID.
enum PageMarkup {
  static let html = #"""
    <header><h1>kvstore</h1><p id="identity" class="muted"></p></header>
    <noscript><p>The dashboard needs JavaScript. /v1/status has its data as JSON.</p></noscript>
    <p id="verdict" class="banner" role="status">Loading…</p>
    <main id="main">
      <section class="wide"><h2>Nodes</h2><div id="nodes" class="scroll"></div></section>
      <section>
        <h2>Keyspaces <small>as reached from this node</small></h2>
        <div id="keyspaces" class="scroll"></div>
      </section>
      <section>
        <h2>Ring</h2>
        <div id="ring"></div>
        <details id="details">
          <summary>All partitions</summary><div id="partitions" class="scroll"></div>
        </details>
      </section>
      <section>
        <h2>Throughput <small>requests per second on this node</small></h2>
        <div id="throughput"></div>
      </section>
      <section>
        <h2>Latency <small>milliseconds on this node</small></h2>
        <div id="latency"></div>
      </section>
      <section>
        <h2>Sizes <small>estimated, of one replica</small></h2>
        <div id="sizes" class="scroll"></div>
      </section>
      <section>
        <h2>Busiest keyspaces and partitions <small>on all nodes</small></h2>
        <div id="load" class="scroll"></div>
      </section>
      <section class="wide"><h2>Busiest keys</h2><div id="keys" class="scroll"></div></section>
      <section><h2>Alarms</h2><div id="alarms" class="scroll"></div></section>
      <section><h2>Hints and held writes</h2><div id="hints" class="scroll"></div></section>
      <section><h2>Moves</h2><div id="moves" class="scroll"></div></section>
      <section><h2>Sagas</h2><div id="sagas" class="scroll"></div></section>
    </main>
    """#
}
