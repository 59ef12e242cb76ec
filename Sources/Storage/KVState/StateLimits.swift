/// The limits of the state machines.
package enum StateLimits {
  /// Maximum number of results kept by all client sessions of a group. Above this, the least
  /// recently used sessions are evicted.
  package static var resultsPerGroup: Int { 1 << 18 }
  /// Maximum number of a partition's client sessions whose client ID has a timestamp later than the
  /// log's clock. Further such clients are rejected without effect and sent a timestamp to use.
  package static func sessionsAhead(of sessions: Int) -> Int { max(1, sessions / 4) }
  /// When entries need records from disk before they can be applied: the maximum number of records
  /// fetched per group at a time, and the bytes after which a read job stops. The rest follow.
  package static var applyLookups: Int { 64 }
  package static var applyLookupBytes: Int { 256 << 10 }
  /// A scan for sorted keys gives way to lookups once it takes more steps than this per key.
  static var scanStepsPerLookup: Int { 8 }
  /// The number of ap records at which an apply batch ends. The rest follow in later batches.
  static var apBatchRecords: Int { 2048 }
  /// The records, and the bytes of their values, after which an entry moves to a read thread.
  static var inlineReads: Int { 2048 }
  static var inlineReadBytes: Int { 2 << 20 }
  /// Maximum groups that fetch records from disk at once, and total bytes fetched. Others wait.
  package static var applyLookupGroups: Int { 8 }
  package static var nodeLookupBytes: Int { 16 << 20 }
  /// Maximum size of the changes of keys that an entry's steps collect for watchers. Beyond it, the
  /// keyspace's watchers get `tooOld`.
  static var pendingChangeBytes: Int { 8 << 20 }
  /// The records after which an expiry entry starts no further row. All replicas must agree.
  package static var expiryRecords: Int { 1024 }
  /// The time by which an idempotency key or a receipt is overdue when its sweep begins.
  static var idSweepDelayMilliseconds: UInt64 { 1000 }
  /// Number of threads per pool for state store reads. Further jobs are queued.
  package static var readThreads: Int { 4 }
  /// Bytes after which one step of a background scan or scrub stops. The rest follow.
  package static var scannedBytes: Int { 4 << 20 }
  /// The size limit of a replica's `KeyJournal`, for each key that its `RecentKeys` may hold. That
  /// is 2 GiB per node. Beyond it, the oldest rows are deleted, and the next round needs a scrub.
  static var journalBytesPerRecentKey: Int { 2048 }
  /// Bytes of keys after which a lookup of hints stops, so that the keys fit in one log record.
  package static var hintPageBytes: Int { 256 << 10 }
  /// Maximum number of views that a node saves for the cuts of readers (see `SavedViews`).
  package static var savedViews: Int { 4096 }
  /// A view counts once more towards `savedViews` for each such size of its prepared parts.
  static var savedViewBytes: Int { 64 << 10 }
  /// For this time after a move of the mark, readers are asked to release their claims.
  static var contentionMilliseconds: UInt64 { 5000 }
  /// Maximum number of a state's claims that their readers can release. Further ones only expire.
  static var namedClaims: Int { 64 }
  /// Maximum number of a user's searches for a cut for which a replica records a keyspace's states.
  static var recordingReaders: Int { 64 }
  /// The event loop serves a multi-get up to this size if its records are in memory. A larger one
  /// runs on another thread.
  static var multiGetInMemory: (keys: Int, bytes: Int) { (32, 64 << 10) }
  /// The records for which a page reserves room at first.
  static var reservedPageRecords: Int { 128 }
  /// An ap page of at most this many records shares a view with others.
  static var sharedPageRecords: Int { 32 }
  /// A page of a counted scan ends once it has passed records of this size.
  static var countedBytes: Int { 4 << 20 }
}
