public import FoundationEssentials
@_exported public import KVClient

// These declarations are not in `KVClient` for two reasons. The tools import `KVClient`, and would
// take longer to start if they loaded Foundation. A program that has declared these conformances
// itself also keeps compiling.

extension Data: KeyConvertible {
  /// The bytes of the data.
  public var keyBytes: [UInt8] { Array(self) }
}

extension Value {
  /// The bytes of the value as `Data`.
  public var data: Data { Data(bytes) }
}

extension Entry {
  /// The bytes of the key as `Data`.
  public var keyData: Data { Data(key) }
}

// Foundation looks up this conformance at run time, so it applies to every program that links the
// `KVClient` product, even without an import of this module.
extension KVError: LocalizedError {
  /// The same text as `message`. It is also the error's `localizedDescription`.
  public var errorDescription: String? { message }
}
