internal import KVBase

/// The link behaviors that planted faults can disable. In a build without planted faults they are
/// always enabled.
extension Link {
  var reconnects: Bool {
    #if PlantedFaults
      return plantedFault != .linkNeverReconnects
    #else
      return true
    #endif
  }

  var backsOff: Bool {
    #if PlantedFaults
      return plantedFault != .linkWithoutBackoff
    #else
      return true
    #endif
  }

  /// How long an outbound link waits for HELLO.
  var greetingLimit: TimeAmount {
    #if PlantedFaults
      if plantedFault == .helloAwaitedTooLong { return settings.helloTimeout * 100 }
    #endif
    return settings.helloTimeout
  }

  var noticesSilence: Bool {
    #if PlantedFaults
      return plantedFault != .silentPeerUnnoticed
    #else
      return true
    #endif
  }
}
