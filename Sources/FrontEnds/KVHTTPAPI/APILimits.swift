internal import KVBase

/// The limits of the HTTP API. Larger bodies get status 413, and larger arguments status 422.
enum APILimits {
  /// The JSON of a transaction, a batch read or a set. The largest value fits in base64.
  static var jsonBytes: Int { 2 << 20 }
  static var sagaBytes: Int { 256 << 10 }
  static var keyspaceBytes: Int { 4 << 10 }
  static var jsonDepth: Int { 16 }
  /// The number of values and field names in a body, which bounds the memory of its tree.
  static var jsonElements: Int { 8192 }
  static var batchKeys: Int { 1024 }
  /// The members that one request can add to a set and remove from it.
  static var setChanges: Int { 1024 }
  /// A batch read requests no more keys once it has this many bytes of values.
  static var batchBytes: Int { 4 << 20 }
  /// The value of a campaign. All waiters together hold less than `HTTPLimits.bufferedBytes`.
  static var candidateBytes: Int { 128 << 10 }
  /// The time after which a deletion by prefix starts no further delete.
  static var deletionTime: Duration { .seconds(1) }
  static var deletesInFlight: Int { 128 }
  /// Each of these deletes first reads its siblings, which can have 1 MiB.
  static var siblingDeletesInFlight: Int { 32 }

  /// A call and a wait together stay below `HTTPLimits.requestTimeout`.
  static var longestTimeout: Duration { .seconds(10) }
  static var longestWait: Duration { .seconds(15) }
  /// The time after which an idle watch sends a `progress` event.
  static var heartbeat: Duration { .seconds(5) }
  /// The minimum time between an event and a following `progress` event.
  static var quietTime: TimeAmount { .milliseconds(2500) }
  static var longestStream: Duration { .seconds(86_400) }

  /// The number of tokens that have streams. Each needs a client with its own connections. Further
  /// streams get status 503.
  static var streamTokens: Int { 256 }
  /// The sum of the partitions of all streams. Further streams get status 503.
  static var streamPartitions: Int { 1 << 20 }
  /// The number of pages above `smallPageBytes` that can wait to be encoded. A stream waits up to
  /// `pageWait` for room, and then ends with an error.
  static var largePages: Int { 32 }
  static var smallPageBytes: Int { 8 << 10 }
  static var pageWait: Duration { .seconds(100) }
  /// A stream encodes events until it has this many bytes, and then sends them.
  static var streamStepBytes: Int { 64 << 10 }
}
