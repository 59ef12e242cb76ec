internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVWire

/// Keeps the identity file and the upgrade hold in this node's data directory up to date.
struct UpgradeState: Sendable {
  /// The identity that was last requested to be saved.
  private var requested: DirectoryIdentity
  /// The cluster version in the identity file. Older builds refuse the directory because of it.
  private var savedVersion: ClusterVersion
  private var wantsHold: Bool
  private var hasSavedHold: Bool
  /// At most one write of the hold is in flight, however often an operator changes it.
  private var isSavingHold = false

  init(_ configuration: NodeConfiguration) {
    requested = DirectoryIdentity(
      clusterID: configuration.clusterID, version: configuration.directoryVersion)
    savedVersion = configuration.directoryVersion
    wantsHold = configuration.holdsUpgrade
    hasSavedHold = configuration.holdsUpgrade
  }

  /// A hold takes effect at once, but its release only when it is durable.
  var isHeld: Bool { wantsHold || hasSavedHold }

  func report(_ map: ClusterMap, replicasAt: ClusterVersion?) -> UpgradeReport {
    UpgradeReport(
      clusterVersion: map.version.rawValue,
      appliedVersion: min(savedVersion, replicasAt ?? savedVersion).rawValue,
      newestVersion: ClusterVersion.newest.rawValue, isHeld: hasSavedHold)
  }

  /// Requests that the identity file be brought up to date with the cluster map.
  mutating func saveIdentity(from map: ClusterMap, _ outputs: inout NodeOutputs) {
    guard map.clusterID != 0, requested.clusterID == 0 || map.version > requested.version else {
      return
    }
    requested = DirectoryIdentity(
      clusterID: map.clusterID, version: max(map.version, requested.version))
    outputs.identity = requested
  }

  mutating func identitySaved(_ version: ClusterVersion) {
    requireInvariant(
      version <= requested.version,
      "the identity was saved with version \(version), but \(requested.version) was requested")
    savedVersion = version
  }

  mutating func perform(_ action: UpgradeAction, _ outputs: inout NodeOutputs) {
    if action != .report { wantsHold = action == .hold }
    guard !isSavingHold, wantsHold != hasSavedHold else { return }
    isSavingHold = true
    outputs.upgradeHold = wantsHold
  }

  mutating func holdSaved(_ isHeld: Bool, _ outputs: inout NodeOutputs) {
    requireInvariant(
      isSavingHold, "the upgrade hold went from \(hasSavedHold) to \(isHeld) without a request")
    hasSavedHold = isHeld
    isSavingHold = false
    perform(.report, &outputs)
  }
}
