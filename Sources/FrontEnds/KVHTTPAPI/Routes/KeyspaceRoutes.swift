internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVHTTP
internal import KVJSONForms
internal import KVWire

/// Creates, lists and drops keyspaces.
enum KeyspaceRoutes {
  static let all = [create, list, get, drop]

  private static let name = Parameter("name", in: .path, .keyspaceName, "The keyspace.")

  private static let create = Route(
    "POST", "/v1/keyspaces", name: "createKeyspace", "Create a keyspace", [],
    body: .json(.named("NewKeyspace"), limit: APILimits.keyspaceBytes),
    replies: [.init(status: 201, summary: "The new keyspace.", schema: .named("Keyspace"))]
  ) { call in
    let outcome = await call.client.perform(try creation(call.body), try call.callOptions())
    guard case .applied(.keyspace(let created), _) = outcome else { throw KVError(outcome) }
    return HTTPResponse(status: 201, json: .object(created.jsonMembers))
  }

  private static let list = Route(
    "GET", "/v1/keyspaces", name: "listKeyspaces", "List the keyspaces", [],
    replies: [.init(summary: "All keyspaces.", schema: .named("Keyspaces"))]
  ) { call in
    let keyspaces = try await call.client.map(try call.callOptions()).map.keyspaces
    let list = keyspaces.map { JSON.object($0.jsonMembers) }
    return HTTPResponse(json: .object(["keyspaces": .array(list)]))
  }

  private static let get = Route(
    "GET", "/v1/keyspaces/{name}", name: "getKeyspace", "Read the settings of a keyspace", [name],
    replies: [.init(summary: "The keyspace.", schema: .named("Keyspace"))]
  ) { call in
    let name = try call.keyspaceName(name) ?? ""
    let keyspaces = try await call.client.map(try call.callOptions()).map.keyspaces
    guard let keyspace = keyspaces.first(where: { $0.name == name }) else {
      throw Problem(.notFound, "keyspace '\(name)' does not exist")
    }
    return HTTPResponse(json: .object(keyspace.jsonMembers))
  }

  private static let drop = Route(
    "DELETE", "/v1/keyspaces/{name}", name: "dropKeyspace", "Drop a keyspace and its records",
    [name], replies: [.init(status: 204, summary: "The keyspace was dropped.", type: nil)]
  ) { call in
    try await call.client.dropKeyspace(try call.keyspaceName(name) ?? "", options: call.options())
    return HTTPResponse(status: 204, type: nil, body: [])
  }

  static func creation(_ body: [UInt8]) throws -> ClientOperation {
    let settingNames = ["conflict", "level", "durability", "sloppy"]
    let fields = try JSONBody.fields(
      JSONBody.tree(body), ["name", "mode", "pinned", "history", "retain"] + settingNames)
    func choice<Value>(_ field: String, _ all: [(name: String, value: Value)]) throws -> Value? {
      guard let given = fields[field] else { return nil }
      if let found = all.first(where: { .text($0.name) == given }) { return found.value }
      throw Problem.invalid("\(field): expected one of \(all.map(\.name).joined(separator: ", "))")
    }
    guard case .text(let name)? = fields["name"],
      case .bool(let isPinned) = fields["pinned"] ?? .bool(false)
    else { throw Problem.invalid("expected a string in name, and true or false in pinned") }
    let retention = try retentionSeconds(fields)
    guard try choice("mode", [("cp", false), ("ap", true)]) == true else {
      if let extra = settingNames.first(where: { fields[$0] != nil }) {
        throw Problem.invalid("\(extra) requires the mode ap")
      }
      if let retention { return .createHistoryKeyspace(name: name, retentionSeconds: retention) }
      return isPinned ? .createPinnedKeyspace(name: name) : .createKeyspace(name: name, mode: .cp)
    }
    guard !isPinned else { throw Problem.invalid("pinned requires the mode cp") }
    guard retention == nil else { throw Problem.invalid("history requires the mode cp") }
    var settings = APSettings()
    let policies = KVBase.ConflictPolicy.allCases.map { (name: $0.name, value: $0) }
    settings.conflict = try choice("conflict", policies) ?? settings.conflict
    settings.level = try choice("level", APFlags.levels) ?? settings.level
    settings.isPeriodic =
      try choice("durability", [("synced", false), ("periodic", true)]) ?? false
    guard case .bool(let isSloppy) = fields["sloppy"] ?? .bool(false) else {
      throw Problem.invalid("expected true or false in sloppy")
    }
    settings.isSloppy = isSloppy
    return .createKeyspace(name: name, mode: .ap, quorum: settings)
  }

  /// Returns `nil` for a keyspace without history.
  private static func retentionSeconds(_ fields: [String: JSON]) throws(Problem) -> UInt32? {
    guard case .bool(let hasHistory) = fields["history"] ?? .bool(false) else {
      throw .invalid("expected true or false in history")
    }
    guard let given = fields["retain"] else {
      return hasHistory ? HistoryLimits.defaultRetentionSeconds : nil
    }
    guard hasHistory else { throw .invalid("retain requires history") }
    guard case .text(let text) = given, let seconds = RetentionText.seconds(text) else {
      throw .invalid("retain: expected \(RetentionText.format)")
    }
    return seconds
  }
}
