package import KVBase

/// What a node's failure detector knows of another node.
package struct MemberReport: Hashable, Sendable {
  package var liveness = Liveness.unknown
  /// Milliseconds since it stands so.
  package var sinceMilliseconds: UInt64 = 0
  /// Of a thousand parts of time, those in which its loop was busy.
  package var load: UInt16 = 0
  /// How far its clock is ahead; `nil`: it was not asked yet.
  package var clockAheadMilliseconds: Int64?
  package var roundTripMicroseconds: UInt32 = 0
  /// It answers over connections only: datagrams to it or from it get lost.
  package var losesDatagrams = false

  package init() {}

  /// u8 liveness, u64 since, u16 load, u8 whether the clock is known, i64 clock ahead, u32 round
  /// trip, u8 whether datagrams get lost.
  package func encode(into writer: inout ByteWriter) {
    writer.append(liveness.rawValue)
    writer.append(sinceMilliseconds)
    writer.append(load)
    writer.append(clockAheadMilliseconds != nil)
    writer.append(clockAheadMilliseconds ?? 0)
    writer.append(roundTripMicroseconds)
    writer.append(losesDatagrams)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let raw = try reader.read(UInt8.self)
    guard let liveness = Liveness(rawValue: raw) else {
      throw .unknownValue(what: "liveness", value: UInt64(raw))
    }
    self.liveness = liveness
    sinceMilliseconds = try reader.read(UInt64.self)
    load = try reader.read(UInt16.self)
    let isClockKnown = try reader.readBool()
    let ahead = try reader.read(Int64.self)
    clockAheadMilliseconds = isClockKnown ? ahead : nil
    roundTripMicroseconds = try reader.read(UInt32.self)
    losesDatagrams = try reader.readBool()
  }
}
