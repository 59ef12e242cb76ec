/// The names and types of a message's fields, from which the gateway derives its JSON.
package struct Schema: Sendable, ExpressibleByDictionaryLiteral {
  package indirect enum Kind: Sendable {
    case signed, unsigned, flag, bytes, text
    /// The names of an enum's values, from 0.
    case named([String])
    case message(Schema)
    /// A message of the same type as the whole request or response.
    case outermost
    case list(Kind)
    /// A field whose number is not its position.
    case numbered(Int, Kind)
  }

  struct Field {
    let number: Int
    let name: String
    let camelCaseName: String
    let kind: Kind
  }

  private(set) var fields: [Field] = []

  /// Numbers the fields from 1.
  package init(dictionaryLiteral elements: (String, Kind)...) {
    for (name, declared) in elements {
      var number = fields.count + 1
      var kind = declared
      if case .numbered(let own, let inner) = declared {
        number = own
        kind = inner
      }
      let words = name.split(separator: "_")
      var camelCase = String(words[0])
      for word in words.dropFirst() {
        camelCase += "\(word.prefix(1).uppercased())\(word.dropFirst())"
      }
      fields.append(Field(number: number, name: name, camelCaseName: camelCase, kind: kind))
    }
  }

  static let header = Kind.message([
    "cluster_id": .unsigned, "member_id": .unsigned, "revision": .signed, "raft_term": .unsigned,
  ])
  static let record = Kind.message([
    "key": .bytes, "create_revision": .signed, "mod_revision": .signed, "version": .signed,
    "value": .bytes, "lease": .signed,
  ])
  static let done: Schema = ["header": header]

  // MARK: KV

  static let range: Schema = [
    "key": .bytes, "range_end": .bytes, "limit": .signed, "revision": .signed,
    "sort_order": .named(["NONE", "ASCEND", "DESCEND"]),
    "sort_target": .named(["KEY", "VERSION", "CREATE", "MOD", "VALUE"]), "serializable": .flag,
    "keys_only": .flag, "count_only": .flag, "min_mod_revision": .signed,
    "max_mod_revision": .signed, "min_create_revision": .signed, "max_create_revision": .signed,
  ]
  static let rangeResult: Schema = [
    "header": header, "kvs": .list(record), "more": .flag, "count": .signed,
  ]
  static let put: Schema = [
    "key": .bytes, "value": .bytes, "lease": .signed, "prev_kv": .flag, "ignore_value": .flag,
    "ignore_lease": .flag,
  ]
  static let putResult: Schema = ["header": header, "prev_kv": record]
  static let delete: Schema = ["key": .bytes, "range_end": .bytes, "prev_kv": .flag]
  static let deleteResult: Schema = [
    "header": header, "deleted": .signed, "prev_kvs": .list(record),
  ]
  private static let comparison = Kind.message([
    "result": .named(["EQUAL", "GREATER", "LESS", "NOT_EQUAL"]),
    "target": .named(["VERSION", "CREATE", "MOD", "VALUE", "LEASE"]), "key": .bytes,
    "version": .signed, "create_revision": .signed, "mod_revision": .signed, "value": .bytes,
    "lease": .signed, "range_end": .numbered(64, .bytes),
  ])
  private static let operation = Kind.message([
    "request_range": .message(range), "request_put": .message(put),
    "request_delete_range": .message(delete), "request_txn": .outermost,
  ])
  private static let result = Kind.message([
    "response_range": .message(rangeResult), "response_put": .message(putResult),
    "response_delete_range": .message(deleteResult), "response_txn": .outermost,
  ])
  static let transaction: Schema = [
    "compare": .list(comparison), "success": .list(operation), "failure": .list(operation),
  ]
  static let transactionResult: Schema = [
    "header": header, "succeeded": .flag, "responses": .list(result),
  ]

  // MARK: Watch

  static let watch: Schema = [
    "create_request": .message([
      "key": .bytes, "range_end": .bytes, "start_revision": .signed, "progress_notify": .flag,
      "filters": .list(.named(["NOPUT", "NODELETE"])), "prev_kv": .flag, "watch_id": .signed,
      "fragment": .flag,
    ]),
    "cancel_request": .message(["watch_id": .signed]), "progress_request": .message([:]),
  ]
  private static let event = Kind.message([
    "type": .named(["PUT", "DELETE"]), "kv": record, "prev_kv": record,
  ])
  static let events: Schema = [
    "header": header, "watch_id": .signed, "created": .flag, "canceled": .flag,
    "compact_revision": .signed, "cancel_reason": .text, "fragment": .flag,
    "events": .numbered(11, .list(event)),
  ]

  // MARK: Leases and elections

  static let leaseID: Schema = ["ID": .signed]
  /// Only a response of LeaseTimeToLive has the last two fields.
  static let lease: Schema = [
    "header": header, "ID": .signed, "TTL": .signed, "grantedTTL": .signed, "keys": .list(.bytes),
  ]
  static let leases: Schema = ["header": header, "leases": .list(.message(leaseID))]
  private static let leaderKey = Kind.message([
    "name": .bytes, "key": .bytes, "rev": .signed, "lease": .signed,
  ])
  static let locked: Schema = ["header": header, "key": .bytes]
  static let campaign: Schema = ["name": .bytes, "lease": .signed, "value": .bytes]
  static let elected: Schema = ["header": header, "leader": leaderKey]
  static let proclamation: Schema = ["leader": leaderKey, "value": .bytes]
  static let leader: Schema = ["header": header, "kv": record]

  // MARK: The cluster

  static let token: Schema = ["header": header, "token": .text]
  static let authStatus: Schema = ["header": header, "enabled": .flag]
  static let status: Schema = [
    "header": header, "version": .text, "dbSize": .signed, "leader": .unsigned,
    "raftIndex": .unsigned, "raftTerm": .unsigned, "raftAppliedIndex": .unsigned,
    "errors": .list(.text), "dbSizeInUse": .signed,
  ]
  private static let member = Kind.message([
    "ID": .unsigned, "name": .text, "peerURLs": .list(.text), "clientURLs": .list(.text),
  ])
  static let members: Schema = ["header": header, "members": .list(member)]
  private static let alarmType = Kind.named(["NONE", "NOSPACE", "CORRUPT"])
  static let alarm: Schema = [
    "action": .named(["GET", "ACTIVATE", "DEACTIVATE"]), "memberID": .unsigned, "alarm": alarmType,
  ]
  static let alarms: Schema = [
    "header": header, "alarms": .list(.message(["memberID": .unsigned, "alarm": alarmType])),
  ]
}
