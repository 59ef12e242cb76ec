package import KVBase

/// A node's report of its own state, for `kvctl status`.
///
/// Encoding, in the notation of docs/reference/protocol.md:
///
/// ```
/// u8     version            10; only in protocol 11
/// u32    node ID
/// u64    data directory ID
/// u64    cluster ID
/// u64    map epoch
/// short  software version
/// u64    uptime             ms
/// u64    log bytes
/// u64    state bytes
/// u32    client connections
/// u16    load               event loop utilization, 0 to 1000
/// list   groups, each a block:
///   u32    group
///   u8     role             0 follower, 1 pre-candidate, 2 candidate, 3 leader, 4 learner
///   u64    term
///   u32    leader           0 if unknown
///   u64    commit index
///   u64    applied index
///   u64    last index
///   u64    base index
///   u64    digest           of all applied entries
///   list   voters           each: u64 replica ID. Empty on a leader whose
///                           configuration is uncommitted or joint. Other replicas send
///                           their smaller voter set
/// list   peers, each a block:
///   u32    node ID
///   u8     link             0 none, 1 connected, 2 refused data directory
///   u64    link age         ms since the link changed
///   u8     liveness         0 unknown, 1 up, 2 suspect, 3 down, 4 stopped
///   u64    liveness age     ms since the liveness changed
///   u16    load
///   bool   clock offset known
///   i64    clock offset     ms that the peer is ahead
///   u32    round trip       microseconds
///   bool   loses datagrams
/// short  wait reason        empty if the node serves
/// u64    stable time lag    ms, the largest of any partition
/// u64    tombstones
/// u64    alarms
/// list   hints              each a block: u32 target node, u64 keys, u64 bytes, u64 age ms
/// short  quarantine         why the node coordinates no ap writes, or empty
/// list   partition sizes    each: u64 bytes
/// u64    free disk bytes
/// u64    received bytes     of snapshots and ap replica copies, since the start
/// u64    receive limit      bytes per second currently allowed for them
/// u32    stuck sagas        of the partitions that the node leads
/// u32    heartbeat interval ms
/// u32    election timeout   ms
/// optional block            the oldest transaction in the partitions that the node leads:
///   u16, u64   run          the coordinator partition, and the version of its first entry
///   u16        partition    the one that waits
///   u8, u16    waits for    1 vote, 2 decision or 3 finish, and the partition that must send it
///   u64        age          ms
/// optional block            the holder:
///   u8         state        0 off, 1 opening, 2 open, 3 closing
///   u64        writes       undelivered and possibly acknowledged
///   u64, u64   bytes        in use, and the limit
///   u64        age          ms, of the oldest write
///   u64        late         writes that the replicas have refused as too old
///   u64        discarded    writes, since the start
///   u64        generation   changes when a write is acknowledged as held
///   list(u32)  unconfirmed  the nodes for which an opening holder waits
/// list   queues             each a block with a `QueueReport`; omitted in protocol 11
/// ```
package struct NodeReport: Hashable, Sendable {
  package struct Group: Hashable, Sendable {
    package var group: GroupID
    package var role: RaftRole
    package var term: Term
    /// 0 if no leader is known.
    package var leader: NodeID
    package var commit: LogIndex
    package var applied: LogIndex
    package var last: LogIndex
    package var base: LogIndex
    /// The digest of all entries up to `applied`.
    package var digest: UInt64
    /// The group's voters. A leader's list is empty during a change of the configuration. Another
    /// replica's list may be stale, and is the smaller set of a joint configuration.
    package var voters: [ReplicaID] = []

    package init(
      group: GroupID, role: RaftRole, term: Term, leader: NodeID, commit: LogIndex,
      applied: LogIndex, last: LogIndex, base: LogIndex, digest: UInt64
    ) {
      self.group = group
      self.role = role
      self.term = term
      self.leader = leader
      self.commit = commit
      self.applied = applied
      self.last = last
      self.base = base
      self.digest = digest
    }
  }

  package struct Peer: Hashable, Sendable {
    package enum Link: UInt8, OpenCase, Sendable {
      case lost = 0
      case connected = 1
      /// The peer was refused, because it last connected with a different data directory from the
      /// one that the cluster map records for it.
      case refused = 2
      case unknown = 255
    }

    package var node: NodeID
    package var link: Link
    /// Milliseconds since the peer last connected or disconnected. If it has never connected, since
    /// this node learned of it.
    package var sinceMilliseconds: UInt64
    /// The failure detector's view of the peer.
    package var member = MemberReport()

    package init(node: NodeID, link: Link, sinceMilliseconds: UInt64) {
      self.node = node
      self.link = link
      self.sinceMilliseconds = sinceMilliseconds
    }
  }

  package struct Timers: Hashable, Sendable {
    package var heartbeatMilliseconds: UInt32
    /// It includes the allowance for the measured round trips.
    package var electionMilliseconds: UInt32

    package init(heartbeatMilliseconds: UInt32, electionMilliseconds: UInt32) {
      self.heartbeatMilliseconds = heartbeatMilliseconds
      self.electionMilliseconds = electionMilliseconds
    }
  }

  package var node: NodeID
  package var directoryID: UInt64
  package var clusterID: UInt64
  package var epoch: Epoch
  package var version: String
  package var uptimeMilliseconds: UInt64
  /// Retained size of the node's log. `stateBytes` is the size of its state's files.
  package var logBytes: UInt64
  package var stateBytes: UInt64
  package var clientConnections: UInt32
  /// Event loop utilization, 0 to 1000.
  package var load: UInt16
  package var groups: [Group]
  package var peers: [Peer]
  /// If the node cannot serve yet, describes which nodes it is waiting for and why. Otherwise
  /// empty.
  package var waitsFor: String
  package var apReport: APReport
  package var replicas: ReplicaReport
  /// The stuck sagas of the partitions that the node leads.
  package var stuckSagas: UInt32 = 0
  package var queues: [QueueReport] = []
  /// `nil` if the node is not a holder and has nothing to report.
  package var holder: HolderReport?
  /// The oldest one in the partitions that the node leads.
  package var transaction: WaitingTransaction?
  package var timers = Timers(heartbeatMilliseconds: 0, electionMilliseconds: 0)

  package init(
    node: NodeID, directoryID: UInt64, clusterID: UInt64, epoch: Epoch, version: String,
    uptimeMilliseconds: UInt64, logBytes: UInt64, stateBytes: UInt64, clientConnections: UInt32,
    load: UInt16 = 0, groups: [Group], peers: [Peer], waitsFor: String = "",
    apReport: APReport = APReport(), replicas: ReplicaReport = ReplicaReport()
  ) {
    self.node = node
    self.directoryID = directoryID
    self.clusterID = clusterID
    self.epoch = epoch
    self.version = version
    self.uptimeMilliseconds = uptimeMilliseconds
    self.logBytes = logBytes
    self.stateBytes = stateBytes
    self.clientConnections = clientConnections
    self.load = load
    self.groups = groups
    self.peers = peers
    self.waitsFor = waitsFor
    self.apReport = apReport
    self.replicas = replicas
  }

  package func encode(into writer: inout ByteWriter, _ layout: FieldLayout) {
    if layout == .fixed { writer.append(Self.formatVersion) }
    writer.append(node.rawValue)
    writer.append(directoryID)
    writer.append(clusterID)
    writer.append(epoch.rawValue)
    writer.append(short: version)
    writer.append(uptimeMilliseconds)
    writer.append(logBytes)
    writer.append(stateBytes)
    writer.append(clientConnections)
    writer.append(load)
    writer.append(blocks: groups, layout) { group, writer in
      writer.append(group.group.rawValue)
      writer.append(group.role.rawValue)
      writer.append(group.term.rawValue)
      writer.append(group.leader.rawValue)
      writer.append(group.commit.rawValue)
      writer.append(group.applied.rawValue)
      writer.append(group.last.rawValue)
      writer.append(group.base.rawValue)
      writer.append(group.digest)
      writer.append(UInt32(group.voters.count))
      for voter in group.voters { writer.append(voter.rawValue) }
    }
    writer.append(blocks: peers, layout) { peer, writer in
      writer.append(peer.node.rawValue)
      writer.append(peer.link.rawValue)
      writer.append(peer.sinceMilliseconds)
      peer.member.encode(into: &writer)
    }
    writer.append(message: waitsFor)
    apReport.encode(into: &writer, layout)
    replicas.encode(into: &writer)
    writer.append(stuckSagas)
    writer.append(timers.heartbeatMilliseconds)
    writer.append(timers.electionMilliseconds)
    writer.append(optionalBlock: transaction, layout) { $0.encode(into: &$1) }
    writer.append(optionalBlock: holder, layout) { $0.encode(into: &$1) }
    if layout == .extensible { writer.append(blocks: queues, layout) { $0.encode(into: &$1) } }
  }

  private static let formatVersion: UInt8 = 10

  package init(from reader: inout ByteReader, _ layout: FieldLayout) throws(WireError) {
    let format: UInt8 = layout == .fixed ? try reader.read() : Self.formatVersion
    guard format == Self.formatVersion else {
      throw .unknownValue(what: "report version", value: UInt64(format))
    }
    node = NodeID(try reader.read(UInt32.self))
    directoryID = try reader.read(UInt64.self)
    clusterID = try reader.read(UInt64.self)
    epoch = Epoch(try reader.read(UInt64.self))
    version = try reader.readText(limit: Limits.addressBytes, what: "version")
    uptimeMilliseconds = try reader.read(UInt64.self)
    logBytes = try reader.read(UInt64.self)
    stateBytes = try reader.read(UInt64.self)
    clientConnections = try reader.read(UInt32.self)
    load = try reader.read(UInt16.self)
    groups = try reader.readBlocks(layout, limit: Limits.partitions + 1, what: "groups") {
      (reader) throws(WireError) in try Group(from: &reader, layout)
    }
    peers = try reader.readBlocks(layout, limit: Limits.nodes, what: "peers") {
      (reader) throws(WireError) in
      let node = NodeID(try reader.read(UInt32.self))
      let link: Peer.Link = try reader.readCase(layout, what: "link")
      var peer = Peer(node: node, link: link, sinceMilliseconds: try reader.read(UInt64.self))
      peer.member = try MemberReport(from: &reader, layout)
      return peer
    }
    waitsFor = try reader.readMessage()
    apReport = try APReport(from: &reader, layout)
    replicas = try ReplicaReport(from: &reader)
    stuckSagas = try reader.read()
    timers = Timers(
      heartbeatMilliseconds: try reader.read(), electionMilliseconds: try reader.read())
    transaction = try reader.readOptionalBlock(layout) { (reader) throws(WireError) in
      try WaitingTransaction(from: &reader, layout)
    }
    holder = try reader.readOptionalBlock(layout) { (reader) throws(WireError) in
      try HolderReport(from: &reader, layout)
    }
    guard layout == .extensible else { return }
    queues = try reader.readBlocks(
      layout, limit: QueueReport.maximumCount, what: "queues", QueueReport.init(from:))
  }
}

extension NodeReport.Group {
  init(from reader: inout ByteReader, _ layout: FieldLayout) throws(WireError) {
    group = GroupID(try reader.read(UInt32.self))
    role = try reader.readCase(layout, what: "role")
    term = Term(try reader.read(UInt64.self))
    leader = NodeID(try reader.read(UInt32.self))
    commit = LogIndex(try reader.read(UInt64.self))
    applied = LogIndex(try reader.read(UInt64.self))
    last = LogIndex(try reader.read(UInt64.self))
    base = LogIndex(try reader.read(UInt64.self))
    digest = try reader.read(UInt64.self)
    let count = try reader.readCount(limit: Limits.replicasPerGroup, minimumSize: 8, what: "voters")
    for _ in 0..<count { voters.append(ReplicaID(rawValue: try reader.read(UInt64.self))) }
  }
}

/// Whether a node is able to serve. Used by `kvctl health` and by scripts that wait for a node.
///
/// Encoding: u32 node, u32 groups with a leader, u32 groups, u8 whether it is shutting down, and
/// the wait reason. The alarms follow as a u8 count, each a block with a name and a message.
/// Protocol 11 omits a count of 0. Each text has a u16 length.
package struct HealthReport: Hashable, Sendable {
  package var node: NodeID
  /// Number of this node's groups that know their leader, or 0 until the node has created its
  /// partition replicas. `groups` is the total.
  package var groupsWithLeader: UInt32
  package var groups: UInt32
  package var isShuttingDown: Bool
  /// See `NodeReport.waitsFor`.
  package var waitsFor: String
  /// Alarms do not affect `isReady`. The first 255 are sent.
  package var alarms: [Alarm]

  package init(
    node: NodeID, groupsWithLeader: UInt32, groups: UInt32, isShuttingDown: Bool,
    waitsFor: String = "", alarms: [Alarm] = []
  ) {
    self.alarms = alarms
    self.node = node
    self.groupsWithLeader = groupsWithLeader
    self.groups = groups
    self.isShuttingDown = isShuttingDown
    self.waitsFor = waitsFor
  }

  /// Whether every group on the node knows its leader and the node is not shutting down. A node
  /// without groups is not ready: it has not been admitted to the cluster yet.
  package var isReady: Bool { groups > 0 && groupsWithLeader == groups && !isShuttingDown }

  package func encode(into writer: inout ByteWriter, _ layout: FieldLayout) {
    writer.append(node.rawValue)
    writer.append(groupsWithLeader)
    writer.append(groups)
    writer.append(isShuttingDown)
    writer.append(message: waitsFor)
    guard !alarms.isEmpty || layout == .extensible else { return }
    writer.append(UInt8(clamping: alarms.count))
    for alarm in alarms.prefix(Int(UInt8.max)) {
      writer.appendBlock(layout) {
        $0.append(message: alarm.kind.name)
        $0.append(message: alarm.message)
      }
    }
  }

  package init(from reader: inout ByteReader, _ layout: FieldLayout) throws(WireError) {
    node = NodeID(try reader.read(UInt32.self))
    groupsWithLeader = try reader.read(UInt32.self)
    groups = try reader.read(UInt32.self)
    isShuttingDown = try reader.readBool()
    waitsFor = try reader.readMessage()
    alarms = []
    for _ in 0..<(reader.isAtEnd ? 0 : try reader.read(UInt8.self)) {
      let alarm: Alarm = try reader.readBlock(layout) { (reader) throws(WireError) in
        Alarm(Alarm.Kind(try reader.readMessage()), try reader.readMessage())
      }
      alarms.append(alarm)
    }
  }
}
