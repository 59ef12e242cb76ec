import KVBase
import KVCommand
import KVWire

extension FuzzTarget {
  /// Every decoder of untrusted bytes. A new message needs only an entry here, with its name, some
  /// valid bytes, and its decoder and encoder.
  static let all: [FuzzTarget] =
    [
      FuzzTarget(name: "frames", seeds: frameSeeds, run: runFrames),
      value(
        "command", samples: commandSamples,
        decode: { (reader: inout ByteReader) throws(WireError) in try Command(from: &reader) },
        encode: { $0.encode(into: &$1) },
        // This command contains a map, which can have an earlier format.
        isNormalized: { if case .meta(.bootstrap) = $0.body { true } else { false } }),
      value(
        "command result", samples: resultSamples,
        decode: { (reader: inout ByteReader) throws(WireError) in try CommandResult(from: &reader)
        },
        encode: { $0.encode(into: &$1) }),
      // A map of format 4 is encoded again in format 5.
      lenient(
        "meta state", samples: mapSamples,
        decode: { bytes throws(WireError) in
          var reader = ByteReader(bytes)
          let map = try ClusterMap(from: &reader)
          try reader.finish()
          return map
        },
        encode: { $0.encode(into: &$1) }),
      value(
        "log entry", samples: entrySamples,
        decode: { (reader: inout ByteReader) throws(WireError) in try LogEntry(from: &reader) },
        encode: { $0.encode(into: &$1) }),
      FuzzTarget(
        name: "group configuration",
        seeds: {
          var writer = ByteWriter()
          GroupConfiguration(
            voters: [ReplicaID(rawValue: 1), ReplicaID(rawValue: 2)],
            outgoing: [ReplicaID(rawValue: 2)], learners: [ReplicaID(rawValue: 9)]
          ).encode(into: &writer)
          return [writer.bytes]
        },
        run: { bytes in
          var reader = ByteReader(bytes)
          return (try? GroupConfiguration(from: &reader)) != nil
        }),
    ] + messages + stored + sagas + [gossip] + access + etcd + files + [
      accessNode, appliedTransaction, resp, appliedTwoPhase, twoPhaseRow, scanCursor, counts,
      atomicRead,
    ]
}
