internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVWire

/// What the commands share that look at the cluster or change its map.
struct Administration {
  static let nodeArgument = Positional("ID", "the node's id")
  static let zoneFlag = Flag("zone", value: "NAME", isSetting: false, "the node's zone")
  static let lostFlag = Flag(
    "lost", isSetting: false, "its disk is lost for good: moves do not wait for the node")

  private static let pollInterval = Duration.milliseconds(250)
  /// A node that is down refuses connections sooner than this.
  private static let hangTime = Duration.milliseconds(900)
  private static let longestStall = Duration.seconds(5)

  let context: Context

  init(_ context: Context) { self.context = context }

  /// The node that a positional argument names.
  func node(at index: Int = 0) throws(UsageError) -> NodeID {
    let text = context.positional(index) ?? ""
    guard let id = UInt32(text.hasPrefix("n") ? String(text.dropFirst()) : text), id > 0 else {
      throw UsageError("'\(text)' is no id of a node: write a number, such as 3")
    }
    return NodeID(id)
  }

  /// A node that is to join, in the zone of `zoneFlag`.
  func newMember(_ node: NodeID, address: String) throws(UsageError) -> MemberRecord {
    let zone = context.settings.text("zone") ?? ""
    guard max(zone.utf8.count, address.utf8.count) <= Limits.addressBytes else {
      throw UsageError("an address and a zone have at most \(Limits.addressBytes) bytes each")
    }
    return MemberRecord(node: node, incarnation: 0, address: address, zone: zone)
  }

  /// The map, and what every member says of itself. The node that is asked for the map may lag
  /// behind a change that was just made: it is asked again where another one has seen a later map.
  func status() async throws -> ClusterStatus {
    var view = try await context.client.map(try context.options())
    let options = try ClusterCommands.asking(context)
    let rows = await ClusterCommands.rows(view, context.client, options)
    let newest = rows.compactMap { $0.report?.epoch }.max() ?? view.map.epoch
    guard view.map.epoch < newest else { return ClusterStatus(view: view, rows: rows) }
    let end = ContinuousClock.now + context.timeout
    while view.map.epoch < newest {
      guard ContinuousClock.now < end else {
        throw KVError(
          .rejected, .unavailable,
          "the node that answers has map \(view.map.epoch), and another one map \(newest): retry,"
            + " or name another node in --endpoints")
      }
      try await Task.sleep(for: .milliseconds(20))
      view = try await context.client.map(try context.options())
    }
    return ClusterStatus(
      view: view, rows: await ClusterCommands.rows(view, context.client, options))
  }

  /// The status for a decision that rests on who is up: a node that stalls for a moment must not
  /// pass for a dead one.
  func confirmedStatus() async throws -> ClusterStatus {
    let began = ContinuousClock.now
    var latest = try await status()
    let hasHung = ContinuousClock.now - began > min(Self.hangTime, context.timeout / 2)
    guard !latest.silent.isEmpty, hasHung else { return latest }
    _ = try await wait(Self.longestStall) {
      latest = $0
      return $0.silent.isEmpty
    }
    return latest
  }

  /// Looks at the cluster until it is as `isDone` wants it. False where the time is up first.
  func wait(_ time: Duration, until isDone: (ClusterStatus) -> Bool) async throws -> Bool {
    let end = ContinuousClock.now + time
    while !isDone(try await status()) {
      guard ContinuousClock.now < end else { return false }
      try await Task.sleep(for: Self.pollInterval)
    }
    return true
  }

  /// What these commands would move. Throws where the meta group would refuse one.
  static func plan(_ commands: [MetaCommand], _ status: ClusterStatus) throws(KVError)
    -> PlanListing
  {
    var map = status.view.map
    for command in commands {
      if case .memberRefused(let refusal) = map.apply(command) { throw error(refusal) }
    }
    return PlanListing(status, after: map)
  }

  static func givingUpDisk(of node: NodeID, _ status: ClusterStatus) -> MetaCommand {
    .replaceMember(node, incarnation: status.view.map.member(node)?.incarnation ?? 0)
  }

  /// What removes a node, by `lostFlag`.
  func removing(_ node: NodeID, _ status: ClusterStatus) -> [MetaCommand] {
    (context.settings.isOn("lost") ? [Self.givingUpDisk(of: node, status)] : []) + [
      .removeMember(node)
    ]
  }

  func change(_ command: MetaCommand) async throws {
    switch await context.client.perform(.changeMembers(command), try context.options()) {
    case .applied(.done, _): return
    case .applied(.memberRefused(let refusal), _): throw Self.error(refusal)
    case let outcome: throw KVError(outcome)
    }
  }

  private static func error(_ refusal: MemberRefusal) -> KVError {
    KVError(.rejected, refusal == .unknown ? .notFound : .conditionFailed, refusal.text)
  }

  @discardableResult
  func show(_ listing: some ClusterListing) -> ExitCode {
    Console.out(
      context.form == .json ? listing.json().line + "\n" : listing.text(width: Console.outputWidth))
    return .ok
  }

  /// Says that a change was made, and what follows from it.
  func done(_ sentences: String...) -> ExitCode {
    Console.out(
      context.form == .json
        ? "{\"done\":true}\n" : TextLayout.sentences(sentences.filter { !$0.isEmpty }, width: 80))
    return .ok
  }
}
