internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVWire

/// Reads and changes the users and roles. Every node has its own copy of the access table, which
/// can lag behind the meta group's leader.
struct AccessAdministration {
  /// How long a command waits for the nodes to apply a change.
  private static let confirmationTime = Duration.seconds(2)
  /// Limits each query of that wait, so that a stalled node does not delay polling the others.
  private static let queryTime = Duration.milliseconds(500)
  private static let pollInterval = Duration.milliseconds(20)

  let context: Context

  init(_ context: Context) { self.context = context }

  /// Returns the positional argument at `index`, which must be a valid name of a user or role.
  func name(at index: Int = 0) throws(UsageError) -> String {
    try Self.validName(context.positional(index) ?? "")
  }

  static func validName(_ name: String) throws(UsageError) -> String {
    guard let problem = AccessTable.problem(withName: name) else { return name }
    throw UsageError("invalid name '\(name)': \(problem)")
  }

  // MARK: Reading

  /// Requests the caller's own entry from every member. Throws unless at least one responds.
  func survey() async throws -> (survey: AccessSurvey, node: NodeID, newest: AccessReport) {
    let map = try await context.client.map(try context.options()).map
    let members = map.members.map(\.node)
    var survey = await query(members, try ClusterCommands.statusOptions(context))
    if survey.newest == nil, survey.rows.contains(where: \.hasTimedOut) {
      survey = await query(members, try context.options())
    }
    guard let (node, report) = survey.newest else {
      // Upgraded nodes answer at any cluster version. Older nodes reject the method as unknown.
      let isUnknownMethod = map.version < .second && ExitCode(survey.failure) == .usage
      throw isUnknownMethod ? Self.error(.oldVersion, about: nil) : survey.failure
    }
    return (survey, node, report)
  }

  /// Reads from the node with the newest table, so that a listing includes every earlier change.
  func listing(_ query: AccessQuery) async throws -> (AccessListing, caller: String) {
    var (_, node, report) = try await survey()
    if query != .caller {
      let outcome = await context.client.perform(.access(node, query), try context.options())
      guard case .access(let complete) = outcome else { throw KVError(outcome) }
      report = complete
    }
    let keyspaces = try await keyspaces(asOf: report.epoch)
    return (
      AccessListing(table: report.table, keyspaces: keyspaces, context: context), report.caller
    )
  }

  /// Returns the ID of a keyspace, even if it is so new that some nodes do not know it.
  func keyspace(named name: String) async throws -> KeyspaceID {
    var keyspaces = try await keyspaces(asOf: Epoch(0))
    if !keyspaces.contains(where: { $0.name == name }) {
      keyspaces = try await self.keyspaces(asOf: survey().newest.epoch)
    }
    guard let found = keyspaces.first(where: { $0.name == name }) else {
      throw Self.error(.noSuchKeyspace, about: name)
    }
    return found.id
  }

  /// Returns the keyspaces of an older map if the wait for `epoch` times out.
  private func keyspaces(asOf epoch: Epoch) async throws -> [KeyspaceDescriptor] {
    let end = ContinuousClock.now + Self.confirmationTime
    while true {
      let map = try await context.client.map(try context.options()).map
      if map.epoch >= epoch || ContinuousClock.now >= end { return map.keyspaces }
      try await Task.sleep(for: Self.pollInterval)
    }
  }

  private func query(_ nodes: [NodeID], _ options: CallOptions) async -> AccessSurvey {
    await withTaskGroup(of: AccessSurvey.Row.self) { [client = context.client] tasks in
      for node in nodes {
        tasks.addTask { .init(node, await client.perform(.access(node, .caller), options)) }
      }
      var rows: [AccessSurvey.Row] = []
      for await row in tasks { rows.append(row) }
      return AccessSurvey(rows: rows.sorted { $0.node < $1.node })
    }
  }

  // MARK: Changing

  /// Commits a change, and waits until the reachable nodes have applied it.
  ///
  /// - Parameter mayHaveCommitted: Runs before the wait, and also if the outcome is unknown.
  func change(_ command: AccessCommand, mayHaveCommitted: () -> Void = {}) async throws
    -> AccessConfirmation
  {
    // The change can end the caller's access, so the members are fetched first.
    let map = try await context.client.map(try context.options()).map
    guard map.version >= command.requiredVersion else {
      guard command.requiredVersion > .second else { throw Self.error(.oldVersion, about: nil) }
      throw KVError(.rejected, .conditionFailed, AccessRefusal.scriptVersionText)
    }
    let outcome = await context.client.perform(
      .changeMembers(.access(command)), try context.options())
    switch outcome {
    case .applied(.done, let receipt):
      mayHaveCommitted()
      return try await confirm(on: map.members.map(\.node), leader: receipt.node)
    case .applied(.accessRefused(.tooLarge), _):
      throw Self.limitError(for: command)
    case .applied(.accessRefused(let refusal), _):
      throw Self.error(refusal, about: Self.subject(of: refusal, in: command))
    default:
      let error = KVError(outcome)
      if error.outcome == .unknown { mayHaveCommitted() }
      throw error
    }
  }

  private func confirm(on members: [NodeID], leader: NodeID) async throws -> AccessConfirmation {
    var confirmation = AccessConfirmation(members: members, leader: leader)
    let end = ContinuousClock.now + Self.confirmationTime
    var options = try context.options()
    options.timeoutIfDistant = options.timeout
    while !confirmation.nodesToQuery.isEmpty, case let left = end - .now, left > Self.pollInterval {
      options.timeout = TimeAmount(min(left, Self.queryTime))
      confirmation.add(await query(confirmation.nodesToQuery, options))
      if !confirmation.nodesToQuery.isEmpty { try await Task.sleep(for: Self.pollInterval) }
    }
    if !confirmation.unconfirmed.isEmpty {
      Console.err(
        "warning: the change is committed, but not confirmed by \(confirmation.unconfirmed.listed)."
          + " A node uses its previous users and roles until it has caught up; see 'kvctl status'")
    }
    return confirmation
  }

  /// Prints the result of a change and returns the success exit code.
  func done(_ confirmation: AccessConfirmation) -> ExitCode {
    let json = JSON.object(["done": .bool(true), "unconfirmed": confirmation.unconfirmed.json])
    Console.out(context.form == .json ? json.line + "\n" : "OK\n")
    return .ok
  }

  /// Performs a change that has no output of its own.
  func run(_ command: AccessCommand) async throws -> ExitCode { done(try await change(command)) }

  static func error(_ refusal: AccessRefusal, about name: String?) -> KVError {
    let kind: KVError.Kind =
      switch refusal {
      case .invalidName: .invalidArgument
      case .noSuchUser, .noSuchRole, .noSuchName, .noSuchToken, .noSuchGrant, .noSuchKeyspace:
        .notFound
      case .exists, .tokenInUse: .alreadyExists
      case .builtIn, .lastAdmin, .tooLarge, .oldVersion: .conditionFailed
      }
    return KVError(.rejected, kind, (name.map { "'\($0)': " } ?? "") + refusal.text)
  }

  /// Adds the command's remedy to the refusal, which does not tell which limit was reached.
  static func limitError(for command: AccessCommand) -> KVError {
    let remedy =
      switch command {
      case .addToken:
        "Expired and disabled tokens count too: revoke them with 'kvctl user revoke-token', or"
      case .assignRole, .allowScripts: "Take a role from the user with 'kvctl role unassign', or"
      case .grant: "Remove grants with 'kvctl revoke', use a shorter common prefix, or"
      case .addUser(let user) where !user.roles.isEmpty: "Give the user fewer roles, or"
      default: "To make room,"
      }
    var error = Self.error(.tooLarge, about: nil)
    error.message += ". \(remedy) remove unused users and roles"
    return error
  }

  /// Names the missing user or role, if the command has more than one name.
  private static func subject(of refusal: AccessRefusal, in command: AccessCommand) -> String? {
    switch command {
    case .assignRole(let user, let role), .unassignRole(let user, let role):
      refusal == .noSuchUser ? user : refusal == .noSuchRole ? role : nil
    default: nil
    }
  }
}
