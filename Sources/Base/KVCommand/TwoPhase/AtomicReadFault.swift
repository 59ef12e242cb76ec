internal import KVBase

/// The planted faults of atomic reads.
package enum AtomicReadFault: String, PlantedFault {
  case readNotChecked = "an atomic read returns the results of its first round"
  case prepareNotTracked = "an atomic read misses a transaction that is prepared after its view"
  case sagaHalfRead = "an atomic read sees only some of the locked writes of a saga"
  case liveRecordOmitted = "an atomic read omits a record that is only about to expire"
  case expiryNotConfirmed = "an atomic read ends with the check that has found an expiry"
}
