import KVCommandLine

/// The flags and help texts of `kvnode`.
enum NodeFlags {
  static let environmentPrefix = "KVNODE_"

  static let flags = general + FrontEndSettings.flags + NodeSecurityFlags.flags + TracingFlags.flags

  private static let general: [Flag] = [
    Flag("id", value: "N", "this node's id, 1 to 65535"),
    Flag(
      "peers", value: "ID=HOST:PORT,…",
      "all nodes of the new cluster, including this one; must be the same on every node. In a"
        + " list without IDs, they count by position from 1. If neither --peers nor --join is"
        + " given, the node creates a single-node cluster. Once the cluster exists, the node reads"
        + " only its own address from this list"),
    Flag(
      "join", value: "HOST:PORT,…",
      "join an existing cluster through one or more of its nodes; --peers is not needed. Ignored"
        + " once this node has joined"),
    Flag(
      "peer-address", value: "ID=HOST:PORT,…",
      "addresses at which this node reaches other nodes, such as through a proxy; overrides --peers"
        + " and the cluster map. Does not change where this node listens"),
    Flag("data-dir", value: "DIR", "directory for the log and state (default: ./kvnode-ID)"),
    Flag(
      "listen", value: "HOST:PORT",
      "address to listen on, if it differs from the address that other nodes use (default: this"
        + " node's entry in --peers, otherwise 127.0.0.1:7400+ID)"),
    Flag(
      "http", value: "HOST:PORT",
      "address for the probes /livez and /readyz, metrics and the dashboard, by convention the"
        + " node's port plus 1000 (default: no HTTP port)"),
    Flag(
      "mode", value: "MODE", default: "cp",
      "mode of the keyspace named 'default': cp or ap; fixed when the cluster is created. With ap,"
        + " it uses last-write-wins and consistency level 'quorum'. 'kvctl keyspace create' adds"
        + " keyspaces of either mode"),
    Flag(
      "partitions", value: "Q", default: "32",
      "number of partitions, a power of two; fixed when the cluster is created"),
    Flag(
      "replication", value: "R", default: "3",
      "replicas of each partition in a new cluster; 'kvctl replication set' changes it later"),
    Flag("zone", value: "NAME", "this node's zone; replicas are spread across zones"),
    Flag(
      "zones", value: "ID=ZONE,…",
      "the zones of all nodes; required if zones are used, and must be the same on every node"),
    Flag(
      "linearizable-reads", value: "KIND", default: "read-index",
      "how leaders serve linearizable reads: read-index, or lease (faster, and correct as long as"
        + " clocks drift less than 10 %)"),
    Flag(
      "heartbeat-interval", value: "TIME", default: "30ms",
      "time between the heartbeats of the Raft groups that this node leads"),
    Flag(
      "election-timeout", value: "TIME",
      "time without a heartbeat after which this node may start an election, to which it adds four"
        + " round trips to its most distant peer (default: ten heartbeat intervals, at least 300ms)"
    ),
    Flag(
      "events", value: "FILE",
      "append events (role changes, commits, warnings, errors) to FILE as JSON lines"),
    Flag(
      "log-format", value: "FORMAT", default: "text",
      "format of the messages on standard error: text, or json for one object per line"),
    Flag(
      "log-level", value: "LEVEL", default: "info",
      "lowest level of the messages on standard error: info, warning or error"),
    Flag(
      "log-keep", value: "BYTES",
      "fixed size of the log retained for lagging followers (default: as much as they need, while "
        + "that is cheaper than a snapshot and the disk has room)"),
    Flag(
      "disk-reserve", value: "BYTES",
      "refuse writes that add data while less disk space than this is free; 0 disables the reserve"
        + " (default: 1% of the disk, from 1GiB to 8GiB, but at most a quarter of the disk)"),
    Flag(
      "hint-keep", value: "BYTES", default: "1GiB",
      "maximum size of the hints stored for an unreachable node; 0 disables hinted handoff and"
        + " leaves repair to anti-entropy"),
    Flag(
      "held-limit", value: "BYTES", default: "64MiB",
      "memory for the writes that this node holds for sloppy keyspaces; further ones are refused"),
    Flag("discard-late-writes", "discard held writes that the replicas refuse as too old"),
    Flag(
      "watch-history", value: "BYTES", default: "64MiB",
      "memory for recent changes, at most 2GiB; a watch can resume only while a replica still has"
        + " the changes that it missed"),
    Flag(
      "purge-hold", value: "TIME", default: "10m",
      "time after a restart or a step of the wall clock in which expired ap values are not purged,"
        + " so that a wrong clock can be corrected without losing them"),
    Flag(
      "verify-interval", value: "TIME", default: "24h",
      "time in which the background check compares the replicas of every partition once, like"
        + " 'kvctl verify'; 0 disables it for the partitions that this node leads"),
    Flag(
      "cache", value: "BYTES", default: "32MiB",
      "size of the block cache for records read from disk, at least 1MiB. The default applies only"
        + " with --cache-percent 0"),
    Flag(
      "record-cache", value: "BYTES", default: "32MiB",
      "size of the cache for recently read records, at most 4GiB; 0 disables it. The default"
        + " applies only with --cache-percent 0"),
    Flag(
      "cache-percent", value: "N", default: "5",
      "size the two caches to take N percent of the memory of the machine or container, at most"
        + " 75; 0 sets each cache to 32MiB. By default, each has at least 32MiB. --cache and"
        + " --record-cache each override their part"),
    RocksFlag.flag,
    Flag(
      "workers", value: "N", default: "1",
      "event loops that share the node's partitions, and loops of each front end, at most 16; can"
        + " change at any restart"),
    Flag(
      "upgrade-hold",
      "keep the cluster version from rising until 'kvctl upgrade finalize', so that the older build"
        + " can still be started. The hold is stored in the data directory"),
    Flag(
      "idle-if-fenced",
      "if the data directory is fenced at the start, as after the node's removal, open no port and"
        + " wait for a stop signal instead of exiting. For supervisors that restart after every"
        + " exit"),
    Flag(
      "config", value: "FILE", isSetting: false,
      "read flags from FILE, one 'flag = value' per line"),
  ]

  static let run = CommandSpec(
    "kvnode", "one node of the key-value store",
    examples: [
      ("kvnode --id 1", "a single-node cluster on 127.0.0.1:7401"),
      (
        "kvnode --id 1 --peers 1=127.0.0.1:7401,2=127.0.0.1:7402,3=127.0.0.1:7403",
        "the first of three nodes; it waits until --id 2 and --id 3 have started too"
      ),
      (
        "kvnode --id 4 --join 127.0.0.1:7401",
        "a fourth node for that cluster, on 127.0.0.1:7404"
      ),
      ("kvnode config --id 1", "show every setting and its source"),
      ("kvnode export --id 3", "print the ap writes that stopped node 3 may not have replicated"),
      ("kvnode mark-restored --id 3", "declare that node 3's disk comes from a snapshot"),
      ("kvnode recover --help", "how to build a new cluster after a majority of disks is lost"),
      ("kvnode version", "the version of this program"),
    ], flags: flags,
    notes: [
      "On SIGTERM the node transfers its leaderships, finishes work in progress and exits 0. A"
        + " second SIGTERM, more than 1 s after the first, stops it immediately.",
      "On SIGHUP the node reloads its certificates, and reopens the events file and the audit log.",
      "Exit codes: 0 stopped on request, 1 stopped by an error, 2 usage error.",
    ])

  static let config = CommandSpec(
    "kvnode config", "validate the settings of kvnode and show their sources",
    examples: [("kvnode config --id 1", "the settings that 'kvnode --id 1' would run with")],
    flags: flags + [StartCheck.flag])
}
