package import KVBase

/// The reason why a `DatabaseReader` has no answer.
package enum ReadFailure: Error {
  /// The answer needs a thread that may block.
  case wouldBlock
  /// A prepared transaction has locked one of these keys.
  indirect case locked(Footprint)
  case storage(StorageError)
}

/// The applied state of one database in one partition. It must not change while it is in use.
package protocol DatabaseReader: AnyObject {
  /// A record with a lease has that lease's deadline, or the deadline 1 if the lease has ended.
  func record(_ key: Bytes) throws(ReadFailure) -> Record?
  /// The value of a `RedisRow`.
  func row(_ name: Bytes) throws(ReadFailure) -> Bytes?
  /// Returns some of the first records from `start` on, as `record` does.
  /// The result is empty only if there are none.
  func records(from start: Bytes, to end: Bytes?) throws(ReadFailure) -> [ScannedRecord]
  /// The strongest claim that a running saga has on the key, or on any key if `key` is `nil`.
  func claim(on key: Bytes?) -> SagaClaim
}

package enum SagaClaim: Comparable, Sendable { case none, writeIntent, lock }
