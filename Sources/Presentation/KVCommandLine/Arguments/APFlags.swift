package import KVBase

/// Parses the flags that configure a new ap keyspace: `--conflict`, `--level` and `--durability`.
package enum APFlags {
  package static let levels: [(name: String, value: QuorumLevel)] = QuorumLevel.allCases.map {
    (name: $0.name, value: $0)
  }

  /// Returns the ap keyspace settings. The command must declare `--level` and `--durability`;
  /// `--conflict` is optional.
  package static func settings(_ settings: Settings) throws(UsageError) -> APSettings {
    var result = APSettings()
    if settings.all.contains(where: { $0.name == "conflict" }) {
      let policies = ConflictPolicy.allCases.map { (name: $0.name, value: $0) }
      result.conflict = try settings.choice("conflict", policies) ?? result.conflict
    }
    result.level = try settings.choice("level", levels) ?? result.level
    result.isPeriodic =
      try settings.choice("durability", [("synced", false), ("periodic", true)]) ?? false
    if let problem = result.problem { throw UsageError(problem) }
    return result
  }
}
