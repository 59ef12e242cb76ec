internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVClusterReports
internal import KVCommand
internal import KVCommandLine
internal import KVWire

/// `kvctl health --safe-to-stop`.
struct SafeToStop {
  /// A replica counts if it is at most this far behind.
  private static let pollInterval = Duration.seconds(1)
  private static let zonePrefix = "zone="

  private let context: Context
  private let selection: NodeSelection
  private var previous: ClusterStatus?

  private init(_ context: Context, _ selection: NodeSelection) {
    self.context = context
    self.selection = selection
  }

  /// The prefix is required because the name of a zone can be a number.
  private static func selection(_ text: String) throws(UsageError) -> NodeSelection {
    if text.hasPrefix(zonePrefix) { return .zone(String(text.dropFirst(zonePrefix.count))) }
    do { return .node(try Administration.node(text)) } catch {
      throw UsageError("\(error), or a zone, such as \(zonePrefix)east")
    }
  }

  static func run(_ context: Context, _ text: String, wait: Duration) async throws -> ExitCode {
    let end = ContinuousClock.now + wait
    var check = SafeToStop(context, try selection(text))
    var safety = try await check.poll()
    var shown = ""
    // The first poll takes healthy replicas under load for lagging ones, so it never fails alone.
    while !safety.isSafe {
      try await Task.sleep(for: pollInterval)
      safety = try await check.poll()
      guard !safety.isSafe, !safety.isFinal, ContinuousClock.now < end else { break }
      if safety.summary != shown {
        shown = safety.summary
        Console.err(TextLayout.wrapped("waiting: \(shown)", width: 80).joined(separator: "\n"))
      }
    }
    Administration(context).show(safety)
    for warning in safety.warnings { Console.err("warning: \(warning)") }
    return safety.isSafe ? .ok : .unavailable
  }

  private mutating func poll() async throws -> StopSafety {
    let status: ClusterStatus
    do { status = try await Administration(context).status() } catch let error as KVError {
      if error.kind == .permissionDenied || error.kind == .invalidArgument { throw error }
      return StopSafety(selection, problem: error.message)
    }
    let nodes = try Administration.nodes(selection, status)
    if let node = nodes.first(where: { status.view.map.member($0) == nil }) {
      throw KVError(.rejected, .notFound, "node \(node.rawValue) is not a member of the cluster")
    }
    guard status.rows.contains(where: { $0.report != nil }) else {
      return StopSafety(selection, problem: "No member has responded")
    }
    let others = status.rows.filter { !nodes.contains($0.node.node) }
    let health = try await Administration(context).health(of: others)
    let unfit = others.filter { $0.isUnfit(given: health[$0.node.node]) }.map(\.node.node)
    defer { previous = status }
    return StopSafety(selection, status, earlier: previous ?? status, unfit: unfit)
  }
}
