/// The bytes that have a meaning in the protocol.
enum ASCII {
  static var carriageReturn: UInt8 { 13 }
  static var lineFeed: UInt8 { 10 }
  static var space: UInt8 { 32 }
  static var asterisk: UInt8 { UInt8(ascii: "*") }
  static var dollar: UInt8 { UInt8(ascii: "$") }
  static var comma: UInt8 { UInt8(ascii: ",") }
  static var minus: UInt8 { UInt8(ascii: "-") }
  static var zero: UInt8 { UInt8(ascii: "0") }
  static var backslash: UInt8 { UInt8(ascii: "\\") }
  static var doubleQuote: UInt8 { UInt8(ascii: "\"") }
  static var singleQuote: UInt8 { UInt8(ascii: "'") }

  static func isWhitespace(_ byte: UInt8) -> Bool { byte == space || (9...13).contains(byte) }
}
