import KVBase
import KVClient
import KVClientCore
import KVCommand
import KVCommandLine
import KVFiles
import KVLoop
internal import KVNodeContract
import KVNodeCore
import KVServer
import KVTLS
import KVText

/// Builds a `ServerConfiguration` from the settings. Invalid settings throw a `UsageError`.
enum NodeSettings {
  static func configuration(
    _ settings: Settings, version: String
  ) throws(UsageError) -> ServerConfiguration {
    guard settings.has("id") else {
      throw UsageError("--id is missing: give this node a number, such as kvnode --id 1")
    }
    var configuration = try resolve(settings)
    configuration.node.software = version
    return configuration
  }

  /// Checks the settings as a start would. Without `--id`, the checks that need it are skipped.
  static func validate(_ settings: Settings) throws(UsageError) {
    let configuration = try resolve(settings)
    if settings.has("id") { _ = try join(settings, configuration) }
  }

  /// Throws one error with a line for each invalid setting.
  private static func resolve(_ settings: Settings) throws(UsageError) -> ServerConfiguration {
    var problems: [String] = []
    func checked<T>(_ parse: () throws -> T?) -> T? {
      do { return try parse() } catch {
        // Several settings depend on `--peers`, and each of them reports its problem.
        if !problems.contains("\(error)") { problems.append("\(error)") }
        return nil
      }
    }
    let id = checked { try settings.integer("id", in: UInt32(1)...65_535) }
    let listen = checked { try Self.listen(settings, id: id ?? 1) } ?? ""
    let peers = checked { try Self.peers(settings) }
    let members = checked { try Self.members(settings, peers ?? [], id: id, listen: listen) }
    var node = NodeConfiguration(node: NodeID(id ?? 1), members: members ?? [], directoryID: 0)
    node.holdsUpgrade = settings.isOn("upgrade-hold")
    let workers = checked { try settings.integer("workers", in: 1...WorkerLayout.limit) }
    node.workers = WorkerLayout(count: workers ?? 1)
    node.peerAddresses = checked { try peerAddresses(settings, peers ?? [], id: id) } ?? []
    // Without `--peers`, advertise no address, because other nodes may not be able to reach the
    // listen address. They can never reach a wildcard address.
    if settings.texts("peers").isEmpty || MemberRecord.isWildcard(node.address) {
      node.address = ""
    }
    node.defaultMode = checked { try settings.choice("mode", [("cp", .cp), ("ap", .ap)]) } ?? .cp
    node.partitions = checked { try partitions(settings) } ?? node.partitions
    node.replication = checked { try replication(settings, nodes: peers?.count ?? 0) } ?? 3
    node.linearizableReads = checked { try linearizableReads(settings) } ?? .readIndex
    _ = checked { node.raft = try TimerFlags.settings(settings) }
    node.logKeepBytes = checked { try settings.bytes("log-keep") }
    node.diskReserveBytes = checked { try settings.bytes("disk-reserve") }
    node.hintKeepBytes = checked { try settings.bytes("hint-keep") } ?? node.hintKeepBytes
    node.heldLimitBytes = checked { try settings.bytes("held-limit") } ?? node.heldLimitBytes
    node.discardsLateWrites = settings.isOn("discard-late-writes")
    node.watchFeedBytes =
      checked { try settings.bytes("watch-history", in: 0...2 << 30) } ?? node.watchFeedBytes
    let hold = checked { try settings.duration("purge-hold", atLeast: .seconds(1)) }
    node.purgeHold = hold.map { TimeAmount($0) } ?? node.purgeHold
    let interval = checked {
      try settings.duration("verify-interval", atLeast: .seconds(1), allowsZero: true)
    }
    node.verifyInterval = interval == .zero ? nil : interval.map { TimeAmount($0) }
    var configuration = ServerConfiguration(
      node: node, dataDirectory: dataDirectory(settings, id: id ?? 1), listen: listen)
    configuration.givenZone = zone(settings, of: node)
    _ = checked { try LogFormat.isJSON(settings) }
    _ = checked { try LogFormat.lowestLevel(settings) }
    _ = checked { try NodeSecurityFlags.apply(settings, to: &configuration) }
    configuration.eventsFile = settings.text("events")
    configuration.tracing = checked { try TracingFlags.settings(settings) } ?? TracingSettings()
    configuration.http = checked { try http(settings, listen: listen) }
    if configuration.http != nil { configuration.reservedDescriptors += HTTPPort.descriptors }
    if let frontEnds = checked({ try FrontEndSettings(settings) }) {
      _ = checked { try frontEnds.check(listen: listen, http: configuration.http) }
      configuration.reservedDescriptors += frontEnds.descriptors(loops: node.workers.count)
      configuration.pooledClients = frontEnds.pooledClients(loops: node.workers.count)
    }
    configuration.cacheBytes = checked { try cache(settings, "cache", in: 1 << 20...Int.max) }
    configuration.recordCacheBytes =
      checked { try cache(settings, "record-cache", in: 0...4 << 30) }
    _ = checked { configuration.rocksOverrides = try RocksFlag.overrides(settings) }
    if settings.isExplicit("partitions") { configuration.givenPartitions = node.partitions }
    if settings.isExplicit("replication") { configuration.givenReplication = node.replication }
    if settings.isExplicit("mode") { configuration.givenMode = node.defaultMode }
    configuration.contacts = checked { try contacts(settings) } ?? []
    guard problems.isEmpty else {
      let heading = problems.count > 1 ? ["\(problems.count) settings are invalid:"] : []
      throw UsageError((heading + problems.map(\.escaped)).joined(separator: "\n  "))
    }
    return configuration
  }

  private static func dataDirectory(_ settings: Settings, id: UInt32) -> String {
    settings.text("data-dir") ?? "./kvnode-\(id)"
  }

  private static func zone(_ settings: Settings, of node: NodeConfiguration) -> String {
    if let zone = settings.text("zone"), !zone.isEmpty { return zone }
    return node.members.first { $0.node == node.node }?.zone ?? ""
  }

  private static func linearizableReads(_ settings: Settings) throws(UsageError)
    -> NodeConfiguration.LinearizableReads?
  {
    try settings.choice("linearizable-reads", [("read-index", .readIndex), ("lease", .lease)])
  }

  private static func cache(
    _ settings: Settings, _ name: String, in range: ClosedRange<Int>
  ) throws(UsageError) -> Int? {
    let given = try settings.bytes(name, in: range)
    return try derivedCaches(settings)[name] ?? given
  }

  /// The record cache allocates its tables at the start. The block cache therefore gets any memory
  /// beyond this.
  private static let derivedRecordCacheMebibytes = 1024
  /// The default percentage gives the two caches at least their fixed sizes.
  private static let leastDefaultCacheMebibytes: Int = 64

  /// Returns the sizes that `--cache-percent` determines, by the names of their settings.
  static func derivedCaches(
    _ settings: Settings, memoryBytes: @autoclosure () -> Int = MemoryLimit.currentBytes
  ) throws(UsageError) -> [String: Int] {
    guard let percent = try settings.integer("cache-percent", in: 0...75), percent > 0 else {
      return [:]
    }
    let least: Int = settings.isExplicit("cache-percent") ? 1 : leastDefaultCacheMebibytes
    let mebibytes = max(least, (memoryBytes() >> 20) * percent / 100)
    let records = min(mebibytes / 2, derivedRecordCacheMebibytes)
    let sizes = ["cache": (mebibytes - records) << 20, "record-cache": records << 20]
    return sizes.filter { !settings.isExplicit($0.key) }
  }

  /// Returns the addresses of `--join`. An empty variable or config line counts as absent, so that
  /// one template can serve both the first nodes and later ones.
  private static func contacts(_ settings: Settings) throws(UsageError) -> [String]? {
    guard let text = settings.text("join"),
      !text.isEmpty || settings.setting("join").origin == .flag
    else { return nil }
    let items = settings.texts("join")
    guard items.count <= ClientLimits.endpoints else {
      throw UsageError("--join lists \(items.count) nodes; the limit is \(ClientLimits.endpoints)")
    }
    // IDs are accepted so that the value of `--peers` works, but any node can serve the request.
    return try (items.isEmpty ? [""] : items).map { item throws(UsageError) in
      try address(Endpoint.nodeEntry(item)?.value ?? item, "--join: '\(item)'")
    }
  }

  /// Returns the cluster to join, or `nil` if `--join` is absent or the node has already joined.
  static func join(
    _ settings: Settings, _ configuration: ServerConfiguration
  ) throws(UsageError) -> JoinCluster? {
    guard let contacts = try contacts(settings) else { return nil }
    guard !DataDirectory.hasJoined(configuration.dataDirectory) else { return nil }
    let id = configuration.node.node
    let own = configuration.node.members.first { $0.node == id }
    // Check this first, so that the cluster does not add a node that then cannot start.
    if DataDirectory.isForeign(configuration.dataDirectory) {
      throw UsageError(
        "--data-dir \(configuration.dataDirectory) contains other files: a joining node needs an"
          + " empty directory")
    }
    let member = MemberRecord(
      node: id, directoryID: 0, address: own?.address ?? configuration.listen,
      zone: own?.zone ?? "")
    if MemberRecord.isWildcard(member.address) {
      throw UsageError(
        "\(member.address) is a wildcard address that other nodes can't connect to:"
          + " specify this node's address with --peers \(id.rawValue)=HOST:PORT")
    }
    return JoinCluster(
      contacts: contacts,
      member: member,
      overrides: configuration.node.peerAddresses.map { "\($0.node.rawValue)=\($0.address)" },
      token: try SecurityFlags.token(settings, [:]),
      demandsCredentials: configuration.node.security.demandsCredentials)
  }

  /// Returns the listen address: `--listen` if given, otherwise the node's own entry in `--peers`,
  /// otherwise `127.0.0.1:7400+ID`.
  private static func listen(_ settings: Settings, id: UInt32) throws(UsageError) -> String {
    if let given = settings.text("listen") { return try address(given, "--listen: '\(given)'") }
    if let own = try peers(settings).first(where: { $0.id == id }) { return own.text }
    guard id <= 65_535 - portBase else {
      throw UsageError(
        "node \(id) has no default port because \(portBase) + \(id) exceeds 65535: set --listen"
      )
    }
    return "127.0.0.1:\(portBase + id)"
  }

  /// Returns the address of an optional port. An empty value turns the port off.
  static func optionalAddress(_ settings: Settings, _ name: String) throws(UsageError) -> String? {
    guard let text = settings.text(name), !text.isEmpty else { return nil }
    return try address(text, "--\(name): '\(text)'")
  }

  private static func http(_ settings: Settings, listen: String) throws(UsageError) -> String? {
    guard let http = try optionalAddress(settings, "http") else { return nil }
    guard http != listen else {
      throw UsageError("--http \(http) is the node's listen address: choose another port")
    }
    return http
  }

  private static let portBase: UInt32 = 7400

  /// Returns the derived value of a setting that was not specified, and a short description of its
  /// origin.
  static func derived(
    _ name: String, _ settings: Settings
  ) throws(UsageError) -> (value: String, origin: String)? {
    if let bytes = try derivedCaches(settings)[name] {
      return ("\(bytes >> 20)MiB", "--cache-percent")
    }
    guard !settings.has(name) else { return nil }
    guard let id = try settings.integer("id", in: UInt32(1)...65_535) else { return nil }
    switch name {
    case "data-dir": return ("./kvnode-\(id)", "default, from the id")
    case "listen":
      let isOfPeers = !settings.texts("peers").isEmpty
      return (
        try listen(settings, id: id),
        isOfPeers ? "this node's entry in --peers" : "default, from the id"
      )
    case "peers": return ("\(id)=\(try listen(settings, id: id))", "default, from the id")
    default: return nil
    }
  }

  private static func partitions(_ settings: Settings) throws(UsageError) -> Int {
    let count = try settings.integer("partitions", in: 1...Limits.partitions) ?? 32
    guard count.nonzeroBitCount == 1 else {
      throw settings.invalidValue("partitions", "a power of two")
    }
    return count
  }

  /// Returns the validated entries of `--peers` in their original order.
  private static func peers(
    _ settings: Settings
  ) throws(UsageError) -> [(id: UInt32, text: String)] {
    let given = try addresses(settings, "peers", example: "1=127.0.0.1:7401")
    if given.isEmpty, settings.setting("peers").origin != .unset {
      throw UsageError(
        "--peers is empty: list all nodes of the cluster, or omit it for a single-node cluster")
    }
    for (at, (node, address)) in given.enumerated() {
      if let other = given[..<at].first(where: { $0.text == address }) {
        throw UsageError("--peers gives nodes \(other.id) and \(node) the same address, \(address)")
      }
    }
    return given
  }

  private static func members(
    _ settings: Settings, _ peers: [(id: UInt32, text: String)], id: UInt32?, listen: String
  ) throws(UsageError) -> [NodeConfiguration.Member] {
    let zones = try pairs(settings, "zones", form: "ID=ZONE, such as 1=east")
    for (node, zone) in zones { try check(zone: zone, "--zones: the zone of node \(node)") }
    try check(zone: settings.text("zone") ?? "", "--zone: the name")
    var members: [NodeConfiguration.Member] = []
    if !peers.isEmpty { try checkZones(zones.map(\.id), peers.map(\.id)) }
    for (node, address) in peers {
      let zone = zones.first { $0.id == node }?.text ?? ""
      members.append(.init(node: NodeID(node), address: address, zone: zone))
    }
    guard members.count <= Limits.nodes else {
      throw UsageError("--peers lists \(members.count) nodes; the limit is \(Limits.nodes)")
    }
    guard let id else { return members }
    if members.isEmpty {
      members = [.init(node: NodeID(id), address: listen)]
    }
    if members.count == 1, members[0].zone.isEmpty { members[0].zone = settings.text("zone") ?? "" }
    if !peers.isEmpty, NodeList.isPositional(settings, "peers") {
      try checkPosition(of: id, listen, in: peers)
    }
    guard let own = members.firstIndex(where: { $0.node.rawValue == id }) else {
      throw UsageError("--peers does not list this node (\(id)): add \(id)=HOST:PORT")
    }
    // A member's zone can change after the cluster's creation, which `--zones` describes.
    if let zone = settings.text("zone"), !zone.isEmpty, members.count > 1,
      members[own].zone != zone, !DataDirectory.hasJoined(dataDirectory(settings, id: id))
    {
      throw UsageError(
        "--zone \(zone) does not match the entry for node \(id) in --zones: give all nodes the "
          + "same --zones")
    }
    return members
  }

  /// Checks that a `--peers` without IDs has this node at the position of its ID.
  private static func checkPosition(
    of id: UInt32, _ listen: String, in peers: [(id: UInt32, text: String)]
  ) throws(UsageError) {
    let rule = "IDs count by position from 1, unless every entry is written as ID=HOST:PORT"
    guard id <= peers.count else {
      throw UsageError("--peers ends at node \(peers.count), but this is node \(id): \(rule)")
    }
    if let other = peers.first(where: { $0.text == listen && $0.id != id })?.id {
      throw UsageError("--peers gives \(listen) to node \(other), but this is node \(id): \(rule)")
    }
    // A list of only the other nodes would give this node the address of one of them.
    let own = peers[Int(id) - 1].text
    guard mayReach(listen, at: own) else {
      throw UsageError(
        "--peers gives node \(id) the address \(own), but it listens on \(listen): list this node "
          + "too; \(rule)")
    }
  }

  /// Compares the ports, and the hosts if both are IP addresses. A name may resolve to any host.
  private static func mayReach(_ listen: String, at address: String) -> Bool {
    guard let bound = HostPort(parsing: listen), let dialed = HostPort(parsing: address),
      bound.port == dialed.port
    else { return false }
    guard let own = IPAddress(bound.host), let listed = IPAddress(dialed.host) else { return true }
    return MemberRecord.isWildcard(listen) || own == listed
  }

  private static func checkZones(_ zones: [UInt32], _ peers: [UInt32]) throws(UsageError) {
    if let stranger = zones.first(where: { !peers.contains($0) }) {
      throw UsageError("--zones lists node \(stranger), which is not in --peers")
    }
    if !zones.isEmpty, let missing = peers.first(where: { !zones.contains($0) }) {
      throw UsageError("--zones omits node \(missing): specify the zone of every node")
    }
  }

  /// Returns the number of replicas per partition. A value above the number of nodes is an error
  /// only if both `--replication` and `--peers` were specified. Without `--peers`, as on a restart,
  /// the number of nodes is not known.
  private static func replication(
    _ settings: Settings, nodes: Int
  ) throws(UsageError) -> Int {
    guard let asked = try settings.integer("replication", in: MapLimits.replicationFactors) else {
      return 3
    }
    guard asked <= nodes || nodes == 0 || !settings.isExplicit("replication") else {
      throw UsageError(
        "--replication \(asked) needs at least \(asked) nodes, but --peers lists \(nodes)")
    }
    return asked
  }

  private static func peerAddresses(
    _ settings: Settings, _ peers: [(id: UInt32, text: String)], id: UInt32?
  ) throws(UsageError) -> [(node: NodeID, address: String)] {
    var given = try addresses(settings, "peer-address", example: "2=127.0.0.1:9402")
    if NodeList.isPositional(settings, "peer-address") {
      // A shorter list probably omits this node, which would shift the IDs of the later ones.
      guard given.count >= max(2, peers.map(\.id).max() ?? 0, id ?? 0) else {
        throw UsageError(
          "--peer-address has no IDs and too few entries: list every node in the order of their "
            + "IDs, including this one, or write ID=HOST:PORT")
      }
      given.removeAll { $0.id == id }
    }
    var overrides: [(node: NodeID, address: String)] = []
    for (node, address) in given {
      guard node != id else {
        throw UsageError(
          "--peer-address lists this node (\(node)), but it applies only to other nodes: use "
            + "--listen for this node's address")
      }
      // The node does not have to be in `--peers`, because it may join later.
      overrides.append((NodeID(node), address))
    }
    return overrides
  }

  /// Parses a list of `ID=HOST:PORT` entries.
  private static func addresses(
    _ settings: Settings, _ name: String, example: String
  ) throws(UsageError) -> [(id: UInt32, text: String)] {
    try pairs(settings, name, form: "ID=HOST:PORT, such as \(example)").map {
      (id, text) throws(UsageError) in
      (id, try address(text, "--\(name): the address '\(text)' of node \(id)"))
    }
  }

  static func address(_ text: String, _ subject: String) throws(UsageError) -> String {
    do { return try Endpoint.address(text) } catch {
      let problem = text.contains(",") ? "is a list: write one HOST:PORT" : "\(error)"
      throw UsageError("\(subject) \(problem)")
    }
  }

  private static func check(zone: String, _ what: String) throws(UsageError) {
    guard zone.utf8.count > Limits.addressBytes else { return }
    throw UsageError(
      "\(what) is \(zone.utf8.count) bytes long; the limit is \(Limits.addressBytes)")
  }

  /// Parses a `NodeList` in which each ID may appear only once.
  private static func pairs(
    _ settings: Settings, _ name: String, form: String
  ) throws(UsageError) -> [(id: UInt32, text: String)] {
    var found: [(id: UInt32, text: String)] = []
    for (node, text) in try NodeList.entries(settings, name, form: form) {
      let id = node.rawValue
      guard !found.contains(where: { $0.id == id }) else {
        throw UsageError("--\(name) lists node \(id) twice")
      }
      found.append((id, text))
    }
    return found
  }
}
