/// The bytes that structure JSON, tables and other text.
extension UInt8 {
  @inlinable package static var lineFeed: UInt8 { 10 }
  @inlinable package static var carriageReturn: UInt8 { 13 }
  @inlinable package static var tab: UInt8 { 9 }
  @inlinable package static var space: UInt8 { 32 }
  @inlinable package static var quote: UInt8 { 34 }

  @inlinable package var isLineBreak: Bool { self == .lineFeed || self == .carriageReturn }
  @inlinable package var isWhitespace: Bool { self == .space || self == .tab || isLineBreak }
}
