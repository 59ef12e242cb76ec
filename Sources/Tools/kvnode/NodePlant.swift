import KVBackup
import KVBase
import KVClientCore
import KVCommandLine
import KVCoordination
import KVDriver
import KVRedisCommands

/// Enables the planted fault (a deliberate bug) that an environment variable names. Only a build
/// with the package trait `PlantedFaults` supports this. Any other build refuses to start if a
/// fault is requested, so that a correct node is not mistaken for one with the fault.
enum NodePlant {
  static let variable = NodeFlags.environmentPrefix + "PLANT"

  /// Enables the requested fault. Returns a warning for the log, or `nil` if no fault is requested
  /// for this node.
  static func plant(on node: NodeID, environment: [String: String]) throws(UsageError) -> String? {
    guard let name = environment[variable], !name.isEmpty else { return nil }
    guard FaultPlanting.isAvailable else {
      throw UsageError(
        "\(variable) requests the planted fault '\(name)', but this build has no planted faults: "
          + "unset the variable, or build with --traits PlantedFaults")
    }
    let fault = try fault(named: name)
    guard NodeFaults.applies(fault, to: node) else { return nil }
    FaultPlanting.plantInProcess(FaultPlanting.Plant(fault))
    return "A FAULT IS PLANTED IN THIS NODE: \(fault.name). IT WILL VIOLATE ITS GUARANTEES AND "
      + "MUST NOT HOLD REAL DATA."
  }

  /// Returns the planted fault with the given name, ignoring letter case.
  static func fault(named name: String) throws(UsageError) -> DeclaredFault {
    let known =
      NodeFaults.declarations + RedisFault.declarations + BackupFault.declarations
      + CoordinationFault.declarations + SessionFault.declarations
    guard let fault = known.first(where: { $0.name.lowercased() == name.lowercased() }) else {
      let names = known.map(\.name).joined(separator: ", ")
      throw UsageError("\(variable): unknown planted fault '\(name)'; choose one of \(names)")
    }
    return fault
  }
}
