internal import KVBase
internal import KVNodeContract

/// Keeps the driver's latest gauges, and tells the worker when a condition that limits writes has
/// changed: pressure on the state store, or the free disk space.
struct ResourceMonitor: Sendable {
  private(set) var gauges = NodeGauges()
  private(set) var space: SpaceMonitor
  var pauses: PauseMeter = PauseMeter()

  init(_ configuration: NodeConfiguration) { space = SpaceMonitor(configuration) }

  mutating func observe(
    _ gauges: NodeGauges, _ workerInputs: inout [WorkerInput], _ outputs: inout NodeOutputs
  ) {
    if gauges.isUnderPressure != self.gauges.isUnderPressure {
      workerInputs.append(.pressure(gauges.isUnderPressure))
    }
    if let input = space.measured(gauges.volumes, stateBytes: gauges.disk.stateBytes, &outputs) {
      workerInputs.append(input)
    }
    if gauges.disk.replicas != self.gauges.disk.replicas {
      workerInputs.append(.replicaSizes(gauges.disk.replicas))
    }
    self.gauges = gauges
  }
}
