/// The limits of the HTTP API. Larger bodies get status 413, and larger arguments status 422.
enum APILimits {
  /// The JSON of a transaction or a batch read. It has room for the largest value in base64.
  static var jsonBytes: Int { 2 << 20 }
  static var sagaBytes: Int { 256 << 10 }
  static var keyspaceBytes: Int { 4 << 10 }
  static var jsonDepth: Int { 16 }
  /// The number of values and field names in a body, which bounds the memory of its tree.
  static var jsonElements: Int { 8192 }
  static var batchKeys: Int { 1024 }
  /// The keys that a batch read requests at once. Each value can have 1 MiB.
  static var batchStepKeys: Int { 32 }
  /// A batch read requests no more keys once it has this many bytes of values.
  static var batchBytes: Int { 4 << 20 }

  /// A call and a wait together stay below `HTTPLimits.requestTimeout`.
  static var longestTimeout: Duration { .seconds(10) }
  static var longestWait: Duration { .seconds(15) }
  /// The time after which an idle watch sends a `progress` event.
  static var heartbeat: Duration { .seconds(5) }
}
