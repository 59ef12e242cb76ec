/// The limits of transactions, expiry and leases. Apply rules depend on them, so they must be equal
/// on all replicas.
package enum TransactionLimits {
  /// Maximum number of comparisons, and of operations in each branch. More fail to decode.
  package static var operations: Int { 128 }
  /// Maximum encoded size of a transaction. A larger one is rejected.
  package static var encodedBytes: Int { 2 << 20 }
  /// Maximum number of records that a transaction reads or deletes, and their total size. A
  /// transaction that exceeds either is refused without effect.
  package static var visitedRecords: Int { 4096 }
  package static var visitedBytes: Int { 8 << 20 }
  /// Maximum bytes of keys and values that a transaction returns, and that it writes. A transaction
  /// that exceeds either is refused without effect.
  package static var returnedBytes: Int { 3 << 20 }
  package static var writtenBytes: Int { 3 << 20 }
  /// Maximum number of keys of one lease, and their total size. A further key is refused.
  package static var leaseKeys: Int { 256 }
  package static var leaseKeyBytes: Int { 64 << 10 }
  /// The range of a time to live in milliseconds: up to 100 years. Others fail to decode.
  package static var timeToLive: ClosedRange<UInt64> { 1...100 * 365 * 86_400_000 }
  /// The range of absolute deadlines, in milliseconds since 1970. It ends with the year 9999.
  package static let wallTime: ClosedRange<UInt64> = 1...253_402_300_799_999
}
