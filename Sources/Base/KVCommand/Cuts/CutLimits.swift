package import KVBase

/// The limits of the cuts that multi-gets and scans read. See
/// Sources/Storage/KVState/Cuts/README.md.
package enum CutLimits {
  /// How long a claim lasts after its last use, for a read of several calls and for a single call.
  package static var scanHold: TimeAmount { .seconds(60) }
  package static var callHold: TimeAmount { .seconds(5) }
  /// The time between two renewals of a cut that is still needed.
  package static var renewalInterval: TimeAmount { .seconds(20) }
  /// Maximum number of a replica's states that one search for a cut records. If they do not
  /// suffice, the read starts over.
  package static var recordedStates: Int { 256 }
}
