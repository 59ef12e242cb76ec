package import KVCPEngine
package import KVCommand
package import KVNodeContract
package import KVWire

/// A copy of the core's figures, from which another thread can render the node's metrics.
package struct NodeMeasurements: Sendable {
  package let report: NodeReport
  package let health: HealthReport
  package let gauges: NodeGauges
  package let map: ClusterMap
  package let cp: CPStatistics
  package let isDiskStalled: Bool
  package let watchPolls: Int
  package let watchFeedBytes: Int
  package let scrubbedRecords: UInt64
}
