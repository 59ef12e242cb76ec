package import KVBase
package import KVClient
package import KVCommand
internal import KVSaga

// The JSON forms of alarms, keyspaces, sagas and tasks, which `kvctl` and a node have in common.

extension Alarm {
  package var jsonMembers: [JSON.Member] {
    [.init("name", .text(kind.name)), .init("message", .text(message))]
  }
}

extension KeyspaceDescriptor {
  /// The settings of an ap keyspace, named like the flags of `kvctl keyspace create`.
  package var settings: [(name: String, value: String)] {
    guard mode == .ap else { return [] }
    return [
      ("conflict", apSettings.conflict.name), ("level", apSettings.level.name),
      ("durability", apSettings.isPeriodic ? "periodic" : "synced"),
    ]
  }

  /// The retention of a history keyspace, as a value of `--retain`.
  package var retentionText: String? {
    guard let seconds = history?.retentionSeconds else { return nil }
    let units: [(name: String, seconds: UInt32)] = [("d", 86_400), ("h", 3600), ("m", 60)]
    let unit = units.first { seconds % $0.seconds == 0 } ?? ("s", 1)
    return seconds == 0 ? "forever" : "\(seconds / unit.seconds)\(unit.name)"
  }

  package var jsonMembers: [JSON.Member] {
    var pinned: [JSON.Member]? = pinnedPartition.map {
      [.init("pinned", .bool(true)), .init("partition", .unsigned(UInt64($0.rawValue)))]
    }
    if let retentionText {
      pinned? += [.init("history", .bool(true)), .init("retain", .text(retentionText))]
    }
    let sloppy: [JSON.Member] = apSettings.isSloppy ? [.init("sloppy", .bool(true))] : []
    return [
      .init("name", .text(name)), .init("mode", .text(mode == .cp ? "cp" : "ap")),
      .init("id", .unsigned(UInt64(id.rawValue))),
    ] + settings.map { .init($0.name, .text($0.value)) } + (pinned ?? sloppy)
  }
}

extension Saga {
  /// The JSON fields of a step or an event whose compensation needs attention.
  package static func marks(isLeftInPlace: Bool, isOutOfBounds: Bool) -> [JSON.Member] {
    var members: [JSON.Member] = []
    if isLeftInPlace { members.append(.init("left_in_place", .bool(true))) }
    if isOutOfBounds { members.append(.init("out_of_bounds", .bool(true))) }
    return members
  }

  /// - Parameter existed: In the response to a start, whether the saga already existed.
  package func json(existed: Bool? = nil) -> JSON {
    var members: [JSON.Member] = [
      .init("id", .text(id)), .init("name", .text(name)), .init("state", .text(state.rawValue)),
    ]
    if let reason { members.append(.init("reason", .text(reason))) }
    members.append(.init("runs", .unsigned(UInt64(runs))))
    members.append(.init("started_ms", .unsigned(startedMilliseconds)))
    if let ended = endedMilliseconds { members.append(.init("ended_ms", .unsigned(ended))) }
    let steps = steps.map {
      JSON.object(
        [.init("name", .text($0.name)), .init("state", .text($0.state.rawValue))]
          + Self.marks(isLeftInPlace: $0.isLeftInPlace, isOutOfBounds: $0.isOutOfBounds)
          + ($0.reported.map { [.init("result", .encoded($0.json))] } ?? []))
    }
    members.append(.init("steps", .array(steps)))
    if let waiting { members.append(.init("waiting", waiting.json)) }
    if isPurged { members.append(.init("purged", .bool(true))) }
    if let existed { members.append(.init("existed", .bool(existed))) }
    return .object(members)
  }
}

extension Saga.Wait {
  fileprivate var json: JSON {
    let fields: KeyValuePairs<String, JSON?> = [
      "for": .text(kind.rawValue), "step": .text(step), "queue": queue.map(JSON.text),
      "since_ms": .unsigned(sinceMilliseconds),
      "deadline_ms": deadlineMilliseconds.map(JSON.unsigned),
      "claims": kind == .task ? .integer(Int64(claims)) : nil,
      "claimed_until_ms": claimedUntilMilliseconds.map(JSON.unsigned),
      "last_error": lastError.map(JSON.text), "cancelled": isCancelled ? .bool(true) : nil,
    ]
    return .object(fields.compactMap { name, value in value.map { JSON.Member(name, $0) } })
  }
}

extension SagaTask {
  package var json: JSON {
    var members: [JSON.Member] = [
      .init("token", .text(token)), .init("key", .text(key)), .init("saga", .text(saga)),
      .init("step", .text(step)), .init("attempt", .integer(Int64(attempt))),
      .init("input", claimed.map { .encoded($0.inputJSON) } ?? .text(input)),
    ]
    if let undoes { members.append(.init("undoes", .text(undoes))) }
    if let result: StepResult = claimed?.result {
      members.append(.init("result", .encoded(result.json)))
    }
    return .object(members)
  }
}
