internal import KVBase

/// The limits of saga definitions and coordinators.
package enum SagaLimits {
  /// Maximum number of steps of a saga, and bytes of its definition. A larger saga is rejected.
  package static var steps: Int { 32 }
  package static var definitionBytes: Int { 64 << 10 }
  /// Maximum number of events in a saga's history. The oldest event is dropped.
  package static var events: Int { 64 }
  /// Maximum total bytes of a partition's unfinished sagas. Further sagas must fit the reserve.
  package static var liveSagaBytes: Int { 16 << 20 }
  /// A saga coordinator tells participants "all sagas up to X have ended, except these". This is
  /// the maximum number of exceptions. If there are more, X is lowered to the last one listed.
  package static var unfinishedSagasNamed: Int { 128 }
  /// Maximum attempts of a saga that keeps conflicting with others. It then rolls back.
  package static var attempts: Int { 100 }
  /// The pause of a later stage that has reached `attempts`.
  static var pauseMilliseconds: UInt64 { 60_000 }
  /// Maximum size of a value that is computed from the results of tasks or signals.
  static var computedValueBytes: Int { 256 << 10 }
  /// Maximum number of fields that a task or a signal declares.
  static var resultFields: Int { 64 }
  /// The range of the timeout of a task or a signal, and its default.
  static var waitMilliseconds: ClosedRange<Int64> { 10...30 * 86_400_000 }
  static var defaultWaitMilliseconds: UInt32 { 3_600_000 }
  /// The range of the time for which a claim or a renewal holds a task.
  package static var claimMilliseconds: ClosedRange<UInt32> { 100...3_600_000 }
  /// Bytes of its first step's key that a `SagaReceipt` keeps. A grant on a longer prefix does not
  /// permit reading the receipt.
  static var receiptKeyBytes: Int { 128 }
  /// Bytes of saved and pending values up to which a participant accepts steps of any size.
  package static var savedValueBytes: Int { 16 << 20 }

  /// Returns whether a request for `bytes` fits in the reserve beyond a memory limit, if `used`
  /// bytes are held already. Stuck sagas hold memory indefinitely, and the reserve keeps them from
  /// blocking other sagas.
  ///
  /// The reserve is as large as the limit. One request gets at most 1/64 of the free part, so large
  /// requests always leave room for smaller ones. A request of up to 256 bytes always fits, because
  /// it is comparable to a step's bookkeeping, which the number of sagas bounds.
  static func fitsReserve(_ bytes: Int, used: Int, limit: Int) -> Bool {
    !SagaFault.stuckSagasBlockAll.isPlanted && (bytes <= 256 || 64 * bytes <= 2 * limit - used)
  }
}
