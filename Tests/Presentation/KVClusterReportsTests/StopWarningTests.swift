import KVBase
import KVClusterReports
import KVCommand
import KVWire
import Testing

@Suite struct StopWarningTests: ClusterSamples {
  @Test func aKeyspaceAtLevelAllCausesOnlyAWarning() {
    var map = map()
    _ = map.apply(.createKeyspace(name: "strict", mode: .ap, quorum: APSettings(level: .all)))
    _ = map.apply(.createKeyspace(name: "usual", mode: .ap))
    let status = status(map)
    let safety = StopSafety(.node(NodeID(2)), status, earlier: status, unfit: [])
    #expect(safety.isSafe && safety.warnings.count == 1)
    #expect(safety.json().line.contains(#""warnings":["keyspace 'strict' has the default level"#))
    #expect(StopSafety(.node(NodeID(4)), status, earlier: status, unfit: []).warnings.isEmpty)
  }
}
