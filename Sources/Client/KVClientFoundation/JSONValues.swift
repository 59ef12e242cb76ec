public import FoundationEssentials
public import KVClient

extension KeyConvertible where Self == Data {
  /// Encodes a value as JSON, for any call that takes a value.
  ///
  ///     try await client.put("user/7", .json(user))
  ///
  /// - Parameters:
  ///   - value: The value to encode.
  ///   - encoder: The encoder to use. The default sorts the keys of objects, so that the bytes do
  ///     not depend on the order of a dictionary.
  /// - Returns: The JSON text in UTF-8.
  /// - Throws: A `KVError` of kind `invalidArgument` and outcome `rejected` if encoding fails.
  public static func json<T: Encodable>(
    _ value: T, encoder: JSONEncoder? = nil
  ) throws(KVError) -> Data {
    do {
      return try (encoder ?? sortingEncoder).encode(value)
    } catch {
      throw KVError(.rejected, .invalidArgument, "cannot encode \(T.self) as JSON: \(cause(error))")
    }
  }
}

extension Value {
  /// Decodes the value from JSON.
  ///
  ///     let user = try await client.get("user/7")?.decode(User.self)
  ///
  /// - Parameters:
  ///   - type: The type to decode.
  ///   - decoder: The decoder to use.
  /// - Returns: The decoded value.
  /// - Throws: A `KVError` of kind `invalidArgument` and outcome `rejected` if the value is not
  ///   JSON or does not match `type`. The message names the field.
  public func decode<T: Decodable>(
    _ type: T.Type = T.self, decoder: JSONDecoder = JSONDecoder()
  ) throws(KVError) -> T {
    do {
      return try decoder.decode(type, from: data)
    } catch {
      throw KVError(.rejected, .invalidArgument, "cannot decode \(type) from JSON: \(cause(error))")
    }
  }
}

private let sortingEncoder: JSONEncoder = {
  let encoder = JSONEncoder()
  encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
  return encoder
}()

/// Describes a coding error with the path of the field, which its `localizedDescription` omits.
private func cause(_ error: any Error) -> String {
  switch error {
  case DecodingError.keyNotFound(let key, let context):
    "field '\(path(context.codingPath + [key]))' is missing"
  case DecodingError.typeMismatch(_, let context), DecodingError.valueNotFound(_, let context),
    DecodingError.dataCorrupted(let context):
    location(context.codingPath) + context.debugDescription
  case EncodingError.invalidValue(_, let context):
    location(context.codingPath) + context.debugDescription
  default: "\(error)"
  }
}

private func location(_ keys: [any CodingKey]) -> String {
  keys.isEmpty ? "" : "field '\(path(keys))': "
}

private func path(_ keys: [any CodingKey]) -> String {
  keys.map { $0.intValue.map(String.init) ?? $0.stringValue }.joined(separator: ".")
}
