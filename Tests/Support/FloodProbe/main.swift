// Runs the flood of Jepsen-lite for Tests/System/flood.py, and prints a line of JSON for each step.
internal import Glibc
internal import JepsenNetwork
internal import KVBase

func step(_ word: String) -> (pace: Flood.Pace, milliseconds: Int)? {
  let parts: [Substring] = word.split(separator: ":")
  guard parts.count == 3, ["rate", "window"].contains(parts[0]), let calls = UInt32(parts[1]),
    let milliseconds = UInt32(parts[2])
  else { return nil }
  return (parts[0] == "rate" ? .rate(Int(calls)) : .window(Int(calls)), Int(milliseconds))
}

let words: [String] = Array(CommandLine.arguments.dropFirst())
let steps: [(pace: Flood.Pace, milliseconds: Int)] = words.dropFirst(4).compactMap(step)
let ports: [UInt16] = words.first?.split(separator: ",").map { UInt16($0) ?? 0 } ?? []
guard words.count == 4 + steps.count, !ports.isEmpty, !ports.contains(0),
  ["put", "get"].contains(words[2])
else {
  print("usage: flood-probe PORT,… KEYSPACE put|get TOKEN rate|window:CALLS:MILLISECONDS…")
  exit(2)
}

do {
  let flood = try Flood(ports: ports, keyspace: words[1], reads: words[2] == "get", token: words[3])
  for (pace, milliseconds) in steps {
    let counts: FloodCounts = flood.run(pace, milliseconds: milliseconds)
    let fields: KeyValuePairs<String, Int> = [
      "nanoseconds": Int(counts.nanoseconds), "offered": counts.offered, "dropped": counts.dropped,
      "completed": counts.completed, "latency_nanoseconds": Int(counts.latencyNanoseconds),
      "refused": counts.refused, "failed": counts.failed,
    ]
    print(JSON.object(fields.map { JSON.Member($0.key, .integer(Int64($0.value))) }).line)
    fflush(nil)
  }
} catch {
  print(error)
  exit(1)
}
