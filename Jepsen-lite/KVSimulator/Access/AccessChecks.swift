import KVBase
import KVCommand
internal import KVNodeContract
import KVSaga
import KVWire

/// Checks every reply to a client against `AccessModel`, and checks that users share no client
/// session. Each check returns a description of the violation, or `nil`.
struct AccessChecks {
  /// The time that a node may take to enforce a table that it has applied, in nanoseconds.
  static let enforcementLimit: UInt64 = 1_000_000_000

  private struct Arrived {
    var request: Request
    var credential: AccessModel.Credential
    var time: UInt64
  }

  private struct Position: Hashable {
    var group: GroupID
    var index: LogIndex
  }

  /// A client session as the client names it.
  private struct Session: Hashable {
    var credential: AccessModel.Credential
    var client: ClientID
  }

  /// For each node, the tables that its state has held, oldest first. A crash can restore an
  /// earlier one.
  private var tables: [[(since: UInt64, table: AccessTable)]]
  private var credentials: [ConnectionID: AccessModel.Credential] = [:]
  private var requests: [Caller: Arrived] = [:]
  /// The client ID in each applied command entry.
  private var loggedClients: [Position: ClientID] = [:]
  private var boundClients: [Session: ClientID] = [:]
  private var owners: [ClientID: Session] = [:]
  /// The first credential that was served with each client ID that clients have sent.
  private var firstSenders: [ClientID: AccessModel.Credential] = [:]
  /// The latest mutation that any client had applied.
  private(set) var latestMutation: (command: Command, group: GroupID)?
  private(set) var counts = AccessCounts()

  init(nodes: Int) { tables = Array(repeating: [(0, AccessTable())], count: nodes) }

  // MARK: Observations

  mutating func observe(_ table: AccessTable, on node: Int, at time: UInt64) {
    if tables[node].last?.table != table { tables[node].append((time, table)) }
  }

  mutating func secured(_ connection: ConnectionID, _ subject: CertificateSubject?) {
    if case .user(let name)? = subject { credentials[connection] = .certificate(name) }
  }

  mutating func received(_ frame: Frame, on connection: ConnectionID, at time: UInt64) {
    if frame.type == .hello, let token = (try? Hello(decoding: frame.payload))?.token {
      credentials[connection] = .token(hash: SimulatedCredentials.hash(token.secret))
    } else if frame.type == .request, let request = try? Request(decoding: frame.payload) {
      requests[Caller(connection: connection, stream: frame.stream)] = Arrived(
        request: request, credential: credentials[connection] ?? .none, time: time)
    }
  }

  // MARK: Checks

  /// Checks an entry when the first replica applies it. A forbidden write is thus found even if its
  /// reply is lost.
  mutating func problem(applying entry: LogEntry, group: GroupID) -> String? {
    guard entry.kind == .command, let command = try? Command(decoding: entry.payload) else {
      return nil
    }
    loggedClients[Position(group: group, index: entry.index)] = command.session.client
    if case .meta(.access) = command.body { counts.changes += 1 }
    guard let key = command.target?.key, Self.isForbidden(key) else { return nil }
    return "entry \(entry.index) of \(group) changes the forbidden key \(key)"
  }

  static func problem(with saga: SagaRecord) -> String? {
    saga.operations.first { isForbidden($0.key) }.map {
      "saga \(saga.id) runs although one of its steps has the forbidden key \($0.key)"
    }
  }

  private static func isForbidden(_ key: Bytes) -> Bool {
    key.hasPrefix(Bytes(SimulatedCredentials.forbiddenPrefix))
  }

  mutating func problem(with reply: Reply, to caller: Caller, from node: Int) -> String? {
    guard let arrived = requests.removeValue(forKey: caller) else { return nil }
    let oldest = tables[node].lastIndex { $0.since + Self.enforcementLimit < arrived.time } ?? 0
    let recent = tables[node][oldest...].map(\.table)
    let permitting = recent.count {
      AccessModel.permits(arrived.request, arrived.credential, in: $0)
    }
    var what: String {
      let user = recent.lazy.compactMap { AccessModel.user(arrived.credential, in: $0) }.first
      return "a \(arrived.request.method) request of \(user?.name ?? "an unknown user") "
        + "(stream \(caller.stream) of connection \(caller.connection.rawValue))"
    }
    if case .failed(let failure) = reply {
      guard failure.code == .permissionDenied else { return nil }
      counts.denials += 1
      return permitting < recent.count
        ? nil : "n\(node + 1) denied \(what) that its access table permits: \(failure.message)"
    }
    guard permitting > 0 else {
      return "n\(node + 1) served \(what) that none of its access tables of the last second permits"
    }
    guard case .applied(_, let receipt) = reply, case .mutate(let command, _) = arrived.request.body
    else { return nil }
    return problem(withSessionOf: command, arrived.credential, receipt).map { "\(what) \($0)" }
  }

  /// The log identifies a session by the client ID in its entries. That ID must belong to one
  /// credential, or another user could get the session's cached results or end it. It must also be
  /// the same on every node, or a retry would take effect again.
  private mutating func problem(
    withSessionOf command: Command, _ credential: AccessModel.Credential, _ receipt: Receipt
  ) -> String? {
    let session = Session(credential: credential, client: command.session.client)
    if command.target != nil { latestMutation = (command, receipt.group) }
    guard let logged = loggedClients[Position(group: receipt.group, index: receipt.index)],
      logged != .none
    else { return nil }
    let first = firstSenders[session.client] ?? credential
    firstSenders[session.client] = first
    if first != credential { counts.reusedClientIDs += 1 }
    let owner = owners[logged] ?? session
    let bound = boundClients[session] ?? logged
    owners[logged] = owner
    boundClients[session] = bound
    if owner != session { return "used the client session \(logged) of another credential" }
    return bound == logged ? nil : "changed its client session from \(bound) to \(logged)"
  }
}

/// Counters that show whether a run has exercised access control.
package struct AccessCounts: Hashable, Sendable {
  /// Access commands in the meta group's log.
  package var changes: UInt64 = 0
  package var denials: UInt64 = 0
  /// Applied requests with a client ID that another credential had used.
  package var reusedClientIDs: UInt64 = 0

  mutating func add(_ other: AccessCounts) {
    changes += other.changes
    denials += other.denials
    reusedClientIDs += other.reusedClientIDs
  }
}
