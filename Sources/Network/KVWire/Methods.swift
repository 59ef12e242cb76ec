package import KVBase
internal import KVCommand

/// A request's method ID. The high byte is the service and the low byte is the method.
package enum Method: UInt16, Sendable, CaseIterable {
  case get = 0x0101
  case multiGet = 0x0102
  case scan = 0x0103
  case mutate = 0x0104
  case readTransaction = 0x0105
  case watch = 0x0106
  case readHistory = 0x0107
  case redis = 0x0108
  case map = 0x0201
  case status = 0x0202
  case health = 0x0203
  case repair = 0x0204
  case upgrade = 0x0205
  case verify = 0x0206
  case compact = 0x0207
  case backup = 0x0208
  case restore = 0x0209
  case access = 0x020A
  case usage = 0x020B
  case tasks = 0x020C
}

/// The byte that identifies the result in a successful `Reply`.
enum ReplyKind: UInt8 {
  case applied = 1
  case record = 2
  case records = 3
  case page = 4
  case map = 5
  case status = 6
  case health = 7
  case stored = 8
  case values = 9
  case valuesOfKeys = 10
  case keyPage = 11
  case repair = 12
  case upgrade = 13
  case verify = 14
  case compaction = 15
  case backup = 16
  case access = 17
  case watch = 18
  case usage = 19
  case pages = 20
  case pagesInCut = 21
  case tasks = 22
}

/// The body of an administrative request. The client core, the access gate and the router handle
/// it by its `descriptor`. See docs/internals/adding-an-administrative-call.md.
package enum AdminCall: Sendable {
  case status
  case health
  indirect case repair(RepairCommand)
  case upgrade(UpgradeAction)
  /// Starts or polls a comparison of the replicas of `Request.group`. See `VerificationStep`.
  case verify
  /// Starts the compaction with this ID (u64) unless it has started, and requests its state.
  case compact(id: UInt64)
  indirect case backup(BackupRequest)
  indirect case restore(RestoreRequest)
  case access(AccessQuery)
  case usage(UsageQuery)
  indirect case tasks(TaskPoll)

  package var descriptor: AdminDescriptor {
    switch self {
    case .status: .init(.status, .status, "status request", .process, .monitor, audit: "status")
    case .health: .init(.health, .health, "health check", .process, .monitor, audit: "health")
    case .repair(let command):
      .init(
        .repair, .repair, "repair", .records, .admin, isSlow: true,
        audit: command.isDryRun ? "repair_dry_run" : "repair", .step, .keyspace(command.keyspace))
    case .upgrade(.report):
      .init(.upgrade, .upgrade, "upgrade request", .directory, .monitor, audit: "upgrade_status")
    case .upgrade(let action):
      .init(
        .upgrade, .upgrade, "upgrade request", .directory, .admin,
        audit: action == .hold ? "upgrade_hold" : "upgrade_release", .action)
    case .verify: .init(.verify, .verify, "verification", .member, .admin, audit: "verify", .step)
    case .compact(let id):
      .init(.compact, .compaction, "compaction", .process, .admin, audit: "compact", .step, .id(id))
    case .backup(let request):
      .init(
        .backup, .backup, "backup request", .records, .admin, isSlow: true,
        audit: "backup", .step, .id(request.attempt))
    case .restore(let request):
      .init(
        .restore, .applied, "restore", .member, .admin, isSlow: true,
        audit: request.auditAction, .step, .attempt(request.attempt))
    case .access(.caller):
      .init(.access, .access, "request for users and roles", .member, .user, audit: "whoami")
    case .access(.everyone):
      .init(.access, .access, "request for users and roles", .member, .admin, audit: "user_list")
    // The node limits the report to the keyspaces and keys that the user may see.
    case .usage:
      .init(.usage, .usage, "usage request", .member, .user, isSlow: true, audit: "usage")
    // The access gate also checks the grants on the queue.
    case .tasks(let poll):
      .init(
        .tasks, .tasks, "poll for tasks", .records, .user, audit: "task_poll", .ordinary,
        .keyspace(poll.queue.keyspace))
    }
  }

  /// Whether a node may send `reply` when the call succeeds.
  package func isAnswered(by reply: Reply) -> Bool {
    switch (self, reply) {
    case (_, .admin(let reply)): reply.kind == descriptor.reply
    case (.backup, .applied(.done, _)): true
    case (_, .applied): descriptor.reply == .applied
    default: false
    }
  }

  func encode(into writer: inout ByteWriter) {
    switch self {
    case .status, .health, .verify: break
    case .repair(let command): command.encode(into: &writer)
    case .upgrade(let action): writer.append(action.rawValue)
    case .compact(let id): writer.append(id)
    case .backup(let request): request.encode(into: &writer)
    case .restore(let step): step.encode(into: &writer)
    case .access(let query): writer.append(query.rawValue)
    case .usage(let query): writer.append(query.rawValue)
    case .tasks(let poll): poll.encode(into: &writer)
    }
  }

  init(_ method: Method, from reader: inout ByteReader) throws(WireError) {
    switch method {
    case .status: self = .status
    case .health: self = .health
    case .repair: self = .repair(try RepairCommand(from: &reader))
    case .upgrade: self = .upgrade(try reader.readCase(what: "upgrade action"))
    case .verify: self = .verify
    case .compact: self = .compact(id: try reader.read(UInt64.self))
    case .backup: self = .backup(try BackupRequest(from: &reader))
    case .restore: self = .restore(try RestoreRequest(from: &reader))
    case .access: self = .access(try reader.readCase(what: "access query"))
    case .usage: self = .usage(try reader.readCase(what: "usage query"))
    case .tasks: self = .tasks(try TaskPoll(from: &reader))
    default: throw .unknownValue(what: "method", value: UInt64(method.rawValue))
    }
  }
}

/// A node's answer to an `AdminCall`.
package indirect enum AdminReply: Sendable {
  case status(NodeReport)
  case health(HealthReport)
  case repair(RepairStep)
  case upgrade(UpgradeReport)
  case verify(VerificationStep)
  case compaction(CompactionReport)
  case backup(BackupReply)
  case access(AccessReport)
  case usage(UsageReport)
  /// The IDs of sagas whose tasks are available.
  case tasks([Bytes])

  var kind: ReplyKind {
    switch self {
    case .status: .status
    case .health: .health
    case .repair: .repair
    case .upgrade: .upgrade
    case .verify: .verify
    case .compaction: .compaction
    case .backup: .backup
    case .access: .access
    case .usage: .usage
    case .tasks: .tasks
    }
  }

  var approximateSize: Int {
    switch self {
    case .backup(let reply): reply.approximateSize
    case .access(let report): report.table.encodedSize
    case .usage(let report): report.approximateSize
    case .status, .health, .repair, .upgrade, .verify, .compaction, .tasks: 0
    }
  }

  func encode(into writer: inout ByteWriter, _ layout: FieldLayout) {
    switch self {
    case .status(let report): report.encode(into: &writer, layout)
    case .health(let report): report.encode(into: &writer, layout)
    case .repair(let step): step.encode(into: &writer, layout)
    case .upgrade(let report): report.encode(into: &writer)
    case .verify(let step): step.encode(into: &writer, layout)
    case .compaction(let report): report.encode(into: &writer)
    case .backup(let reply): reply.encode(into: &writer)
    case .access(let report): report.encode(into: &writer, layout)
    case .usage(let report): report.encode(into: &writer, layout)
    case .tasks(let sagas):
      writer.append(UInt32(sagas.count))
      for saga in sagas { writer.append(short: saga) }
    }
  }

  init(_ kind: ReplyKind, from reader: inout ByteReader, _ layout: FieldLayout) throws(WireError) {
    switch kind {
    case .status: self = .status(try NodeReport(from: &reader, layout))
    case .health: self = .health(try HealthReport(from: &reader, layout))
    case .repair: self = .repair(try RepairStep(from: &reader, layout))
    case .upgrade: self = .upgrade(try UpgradeReport(from: &reader))
    case .verify: self = .verify(try VerificationStep(from: &reader, layout))
    case .compaction: self = .compaction(try CompactionReport(from: &reader))
    case .backup: self = .backup(try BackupReply(from: &reader))
    case .access: self = .access(try AccessReport(from: &reader, layout))
    case .usage: self = .usage(try UsageReport(from: &reader, layout))
    case .tasks:
      let count: Int = try reader.readCount(
        limit: TaskPoll.maximumCount, minimumSize: 2, what: "tasks")
      self = .tasks(
        try (0..<count).map { (_) throws(WireError) in
          try reader.readShort(limit: Limits.sagaIDBytes, what: "saga ID")
        })
    default: throw .unknownValue(what: "reply kind", value: UInt64(kind.rawValue))
    }
  }
}
