internal import KVBase
internal import KVCommand

// The declarations of release e36daf3 that later releases replaced. Every overload is disfavored,
// so the compiler selects it only if the current declaration does not fit.

extension Client {
  /// Deletes a key and returns only whether it existed.
  ///
  /// This overload applies if the context requires a `Bool`. It takes the same arguments and throws
  /// the same errors as `delete(_:if:context:consistency:options:)`.
  ///
  /// - Returns: Whether the record existed. An ap keyspace does not check, and returns `true`.
  @_disfavoredOverload @discardableResult
  public func delete(
    _ key: some KeyConvertible, if condition: Condition = .always, options: Options = Options()
  ) async throws(KVError) -> Bool {
    try await delete(key, if: condition, context: nil, options: options).existed ?? true
  }

  /// Atomically adds to a counter and returns only its new value.
  ///
  /// This overload applies if the context requires an `Int64`. It takes the same arguments and
  /// throws the same errors as the overload that returns `Added`.
  ///
  /// - Returns: The counter's new value.
  @_disfavoredOverload @discardableResult
  public func add(
    _ key: some KeyConvertible, _ delta: Int64 = 1,
    within bounds: ClosedRange<Int64> = Int64.min...Int64.max, options: Options = Options()
  ) async throws(KVError) -> Int64 {
    let added: Added = try await add(key, delta, within: bounds, options: options)
    return added.value
  }
}

// Calls never need the following overloads. A protocol conformance or a function reference does,
// because it must match a signature exactly.
extension Client {
  /// Reads the value of a key at the given consistency level.
  @_disfavoredOverload
  public func get(
    _ key: some KeyConvertible, consistency: Consistency, options: Options
  ) async throws(KVError) -> Value? {
    try await get(key, consistency: .some(consistency), options: options)
  }

  /// Reads a key at the given consistency level, and returns the receipt along with the value.
  @_disfavoredOverload
  public func find(
    _ key: some KeyConvertible, consistency: Consistency, options: Options
  ) async throws(KVError) -> Found {
    try await find(key, consistency: .some(consistency), options: options)
  }

  /// Reads several keys at the given consistency level.
  @_disfavoredOverload
  public func multiGet(
    _ keys: [some KeyConvertible], consistency: Consistency, options: Options
  ) async throws(KVError) -> [Value?] {
    try await multiGet(keys, consistency: .some(consistency), options: options)
  }

  /// Scans a range of keys at the given consistency level.
  @_disfavoredOverload
  public func scan(
    _ range: ScanRange, descending: Bool, keysOnly: Bool, pageSize: Int, consistency: Consistency,
    options: Options
  ) -> Scan {
    scan(
      range, descending: descending, keysOnly: keysOnly, pageSize: pageSize,
      consistency: .some(consistency), options: options)
  }

  /// Sets the value of a key at the keyspace's default consistency level.
  @_disfavoredOverload @discardableResult
  public func put(
    _ key: some KeyConvertible, _ value: some KeyConvertible, if condition: Condition,
    options: Options
  ) async throws(KVError) -> Written {
    try await put(key, value, if: condition, context: nil, options: options)
  }
}

extension Options {
  /// Creates options without a session token.
  @_disfavoredOverload
  public init(keyspace: String, timeout: Duration) {
    self.init(keyspace: keyspace, timeout: timeout, session: nil)
  }
}

extension KeyspaceMode: RawRepresentable {
  /// The ap mode with the default settings. It is not equal to an ap mode with other settings; use
  /// `if case .ap = mode` to match any of them.
  @_disfavoredOverload
  public static var ap: KeyspaceMode { .ap() }

  /// The name of the mode, `cp` or `ap`. It does not include the settings of an ap mode.
  public var rawValue: String { core == .cp ? "cp" : "ap" }

  /// Creates a mode with the default settings, or returns `nil` for an unknown name.
  ///
  /// - Parameter rawValue: `cp` or `ap`.
  public init?(rawValue: String) {
    switch rawValue {
    case "cp": self = .cp
    case "ap": self = .ap()
    default: return nil
    }
  }

  // `RawRepresentable` supplies `==`, `!=` and `hash(into:)`, which would ignore the settings.

  /// Returns whether two modes and all their settings are equal.
  public static func == (left: KeyspaceMode, right: KeyspaceMode) -> Bool {
    left.core == right.core && left.apSettings == right.apSettings
  }

  /// Returns whether two modes or any of their settings differ.
  public static func != (left: KeyspaceMode, right: KeyspaceMode) -> Bool { !(left == right) }

  /// Hashes the mode and its settings.
  public func hash(into hasher: inout Hasher) {
    hasher.combine(core)
    hasher.combine(apSettings)
  }
}
