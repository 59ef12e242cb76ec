extension SimulationProfile {
  package static let names = [
    "cp", "calm", "crash-votes", "figure-8", "lease", "snapshot", "network", "disk", "clocks",
    "sessions", "links", "forming", "stale", "ap", "ap-siblings", "ap-away", "ap-deleted",
    "ap-clocks", "ap-periodic", "ap-sagas", "ap-members", "pressure", "succession", "disk-queue",
    "sagas", "restored", "ap-restored",
    "members", "replaced", "saga-members", "aborts", "ap-aborts", "addresses", SagaRulesRun.profile,
  ]

  package static func named(_ name: String) -> SimulationProfile? {
    switch name {
    case "cp": .cp
    case "calm": SimulationProfile(name: "calm")
    case "crash-votes": .crashVotes
    case "figure-8": .figure8
    case "lease": .lease
    case "snapshot": .snapshot
    case "network": .network
    case "disk": .disk
    case "restored": cp.restoring(as: name)
    case "ap-restored": ap.restoring(as: name)
    case "clocks": .clocks
    case "sessions": .sessions
    case "links": .links
    case "forming": .forming
    case "stale": .stale
    case "ap": .ap
    case "ap-siblings": .apSiblings
    case "ap-away": .apAway
    case "ap-deleted": .apDeleted
    case "ap-clocks": .apClocks
    case "ap-periodic": .apPeriodic
    case "ap-sagas": .apSagas
    case "ap-members": .apMembers
    case "pressure": .pressure
    case "succession": .succession
    case "disk-queue": .diskQueue
    case "sagas": .sagas
    case "members": .members
    case "replaced": .replaced
    case "aborts": .aborts
    case "ap-aborts": .apAborts
    case "addresses": .addresses
    case "saga-members": .sagaMembers
    case SagaRulesRun.profile: SimulationProfile(name: SagaRulesRun.profile)
    default: nil
    }
  }

  /// Returns a one-line description of the named profile, for `jepsen-lite sim --profiles`.
  package static func text(of name: String) -> String {
    switch name {
    case "cp": "every kind of fault, mixed"
    case "calm": "no faults: the least that must work"
    case "crash-votes": "crashes and elections over slow disks: what was not durable"
    case "figure-8": "leaders cut off at their first commit: entries of older terms"
    case "lease": "leaders cut off or asleep while others take over; reads by lease"
    case "snapshot": "followers that fall behind what the log keeps, and retries"
    case "network": "partitions of all kinds, loss, doubling, reordering, slow links"
    case "disk": "slow, stuck, failing and lost disks, and losses of power"
    case "restored": "nodes that start on older copies of their data directories"
    case "ap-restored": "the same, with an ap keyspace"
    case "clocks": "clocks far beyond the drift bound, and reads without them"
    case "sessions": "answers that get lost, few sessions, clients with wrong clocks and numbers"
    case "links": "connections that break, are refused, or end without a word"
    case "stale": "sleeping and isolated replicas, and reads of any of them with a maximum age"
    case "pressure": "state stores that can't keep up, and followers that take no more entries"
    case "succession": "leaders that end over slow disks, and reads of any replica meanwhile"
    case "disk-queue": "logs that all wait longer for a sync than for a leader"
    case "sagas": "transfers between accounts of several partitions, under every kind of fault"
    case "saga-members": "the same transfers, while nodes join, leave and are replaced"
    case "aborts": "members that change, and moves that are aborted and paused"
    case "ap-aborts": "the same with an ap keyspace that keeps siblings"
    case "addresses": "nodes that change address, and another cluster at the old addresses"
    case "replaced": "three nodes whose disks are lost for good, one after the other"
    case "members": "nodes that join, leave and are replaced, under every kind of fault"
    case SagaRulesRun.profile: "the rules of sagas without nodes: what is lost, late or doubled"
    case "forming": "crashes and losses of power while the cluster is being formed, then calm"
    case "ap": "an ap keyspace, under every kind of fault"
    case "ap-siblings": "the same, where concurrent writes are all kept"
    case "ap-away": "one replica long away while keys are written and deleted"
    case "ap-deleted": "deleted keys, while a replica is away and is owed nothing"
    case "ap-sagas": "the same, with sagas that write there in the end"
    case "ap-members": "an ap keyspace, while nodes join, leave and are replaced"
    case "ap-clocks": "clocks that jump, beyond what versions may be given by"
    case "ap-periodic": "writes that are acknowledged before they are durable, over slow disks"
    default: ""
    }
  }
}
