internal import KVBase

/// The planted faults of atomic reads.
package enum AtomicReadFault: String, PlantedFault {
  case readNotChecked = "an atomic read returns the results of its first round"
  case prepareNotTracked = "an atomic read misses a transaction that is prepared after its view"
  case lifetimeNotTracked = "an atomic read misses a change of a time to live"
  case unlistedChangeIgnored = "an atomic read misses a flush or a restore of its keys"
  case deadlineNotChecked = "an atomic read returns a record that has expired since its view"
  case earlierViewAccepted = "a leader confirms a view that is older than its tracking of the keys"
  case checkNotLinearizable = "a deposed leader confirms the view of an atomic read"
  case sagaHalfRead = "an atomic read sees only some of the locked writes of a saga"
  case readerHoldsNoWriter = "busy keys starve an atomic read"
}
