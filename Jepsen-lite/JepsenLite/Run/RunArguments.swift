package import KVBase

/// Command-line arguments of `jepsen-lite run`.
package struct RunArguments: Hashable, Sendable {
  package enum System: String, Hashable, Sendable { case kvnode, etcd }
  package enum Mode: String, Hashable, Sendable { case cp, ap }

  package var workload = "register"
  package var nemeses = ["none"]
  /// The sides of the network partition for the `partition` nemesis.
  var groups: [[Int]]?
  /// Path of a schedule file, which is used instead of nemeses.
  package var schedule: String?
  /// The explicitly scheduled faults, such as those from the schedule file.
  var faults: [ScheduledFault] = []
  package var seconds = 60.0
  /// Target rate of workload steps per second across all clients. A step consists of one or a few
  /// operations. 0 means no limit.
  package var rate = 200
  package var clients = 10
  package var nodes = 3
  package var seed: UInt64 = 1
  package var out = ""
  package var system = System.kvnode
  package var bin: String?
  package var reads = "read-index"
  /// Mode of the keyspace that the clients use. `level` applies only to an ap keyspace.
  package var mode = Mode.cp
  package var level = QuorumLevel.quorum
  package var keepsSiblings = false
  package var logKeep: String?
  package var keys: Int?
  package var timeoutMilliseconds = 2000
  /// Minimum completed operations per second for a valid run. `nil` means a fifth of `rate`, or 10
  /// if the rate is unlimited.
  package var minimumRate: Double?
  package var plant: String?
  package var keepsData = false
  /// Whether to overwrite an earlier run in the output directory.
  package var replacesRun = false

  /// A usage error, with a message for the user.
  package struct Problem: Error, Hashable { package var text: String }

  package init() {}

  /// - Parameter readFile: Returns the contents of a file, or `nil` if it cannot be read.
  package init(
    _ arguments: [String], readFile: (String) -> String?
  ) throws(Problem) {
    var given: [(flag: String, value: String)] = []
    var remaining = arguments[...]
    while let flag = remaining.popFirst() {
      guard flag.hasPrefix("--") else { throw Problem(text: "unexpected argument '\(flag)'") }
      let name = String(flag.dropFirst(2))
      if name == "keep-data" || name == "force" {
        given.append((name, "true"))
        continue
      }
      guard Self.flags.contains(name) else { throw Problem(text: "unknown option \(flag)") }
      guard let value = remaining.popFirst() else { throw Problem(text: "\(flag) needs a value") }
      given.append((name, value))
    }
    // Apply config files first, so that command-line flags override them.
    for (flag, value) in given where flag == "config" {
      guard let text = readFile(value) else {
        throw Problem(text: "can't read the config file \(value)")
      }
      try apply(file: text, path: value)
    }
    for (flag, value) in given where flag != "config" { try apply(flag, value, "--\(flag)") }
    if let schedule {
      try read(schedule, readFile, isLengthGiven: given.contains { $0.flag == "seconds" })
    }
    guard !out.isEmpty else { throw Problem(text: "--out is missing: specify an output directory") }
    if system == .etcd {
      guard bin != nil else {
        throw Problem(text: "--system etcd needs --bin, the directory of the etcd executable")
      }
      for (flag, _) in given
      where ["reads", "log-keep", "plant", "mode", "level", "conflict"].contains(flag) {
        throw Problem(text: "--\(flag) applies only to kvnode, not to --system etcd")
      }
    }
    if let groups {
      guard nemeses.contains(NemesisCatalog.partition) else {
        throw Problem(text: "--groups requires --nemesis partition")
      }
      guard groups.flatMap(\.self).allSatisfy((1...nodes).contains) else {
        throw Problem(text: "--groups names an unknown node: the cluster has \(nodes) nodes")
      }
    }
    if let problem = problemWithMode(given.map(\.flag)) { throw Problem(text: problem) }
  }

  /// Reads the schedule file. Without `--seconds`, the load continues for a while after the last
  /// fault.
  private mutating func read(
    _ schedule: String, _ readFile: (String) -> String?, isLengthGiven: Bool
  ) throws(Problem) {
    guard let text = readFile(schedule) else {
      throw Problem(text: "can't read the schedule \(schedule)")
    }
    guard nemeses == ["none"] else {
      throw Problem(text: "--schedule and --nemesis can't be combined: omit --nemesis")
    }
    do throws(FaultSchedule.Problem) {
      faults = try FaultSchedule.parse(text)
    } catch {
      throw Problem(text: "\(schedule): \(error.text)")
    }
    let end = Double(faults.map(\.endMilliseconds).max() ?? 0) / 1000
    if !isLengthGiven { seconds = (end + Self.secondsAfterSchedule).rounded(.up) }
    // A run with membership changes extends the load automatically, so any length is accepted.
    guard seconds > end || faults.contains(where: { $0.action.change != nil }) else {
      throw Problem(
        text: "the run is too short for its last fault, which ends at \(Self.short(end)) s: "
          + "increase --seconds")
    }
    nemeses = [NemesisCatalog.schedule]
  }

  private static let secondsAfterSchedule = 10.0

  /// Returns an error message if the workload or a flag does not apply to the keyspace's mode.
  private func problemWithMode(_ given: [String]) -> String? {
    guard mode == .ap else {
      let flag = ["level", "conflict"].first { given.contains($0) }
      return flag.map { "--\($0) requires --mode ap" }
    }
    guard WorkloadCatalog.named(workload)?.makeForAP != nil else {
      let fitting = WorkloadCatalog.all.filter { $0.makeForAP != nil }.map(\.name)
      return "the workload \(workload) and its checks rely on consensus, which an ap keyspace does "
        + "not provide: use --mode cp, or one of the workloads \(fitting.joined(separator: ", "))"
    }
    guard !keepsSiblings || ["set", "shop"].contains(workload) else {
      return "the workload \(workload) does not handle siblings: use --conflict siblings only with "
        + "the workloads set and shop"
    }
    return nil
  }

  private static let flags: Set<String> = [
    "workload", "nemesis", "schedule", "groups", "conflict",
    "seconds", "rate", "clients", "nodes", "seed",
    "out", "system", "bin",
    "reads", "log-keep", "keys", "timeout", "min-rate", "plant", "config", "mode", "level",
  ]

  private mutating func apply(file text: String, path: String) throws(Problem) {
    for (number, line) in text.split(separator: "\n", omittingEmptySubsequences: false).enumerated()
    {
      let line = Self.trimmed(line.prefix { $0 != "#" })
      if line.isEmpty { continue }
      let source = "line \(number + 1) of \(path)"
      let parts = line.split(separator: "=", maxSplits: 1)
      guard parts.count == 2 else {
        throw Problem(text: "\(source) is not of the form 'flag = value': \(line)")
      }
      let flag = Self.trimmed(parts[0])
      guard Self.flags.contains(flag) || flag == "keep-data", flag != "config" else {
        throw Problem(text: "unknown option \(flag) (\(source))")
      }
      try apply(flag, Self.trimmed(parts[1]), source)
    }
  }

  private static func trimmed(_ text: some StringProtocol) -> String {
    let head = text.drop { $0.isWhitespace }
    return String(head.reversed().drop { $0.isWhitespace }.reversed())
  }

  private mutating func apply(_ flag: String, _ value: String, _ source: String) throws(Problem) {
    switch flag {
    case "workload":
      guard WorkloadCatalog.named(value) != nil else {
        let known = WorkloadCatalog.all.map(\.name).joined(separator: ", ")
        throw Problem(text: "unknown workload \(value): choose from \(known)")
      }
      workload = value
    case "nemesis": nemeses = value.split(separator: ",").map { Self.trimmed($0) }
    case "schedule": schedule = value
    case "groups":
      do throws(FaultSchedule.Problem) {
        groups = try NetworkPartition.groups(value[...])
      } catch {
        throw Problem(text: "\(source): \(error.text)")
      }
    case "conflict":
      guard value == "lww" || value == "siblings" else {
        throw Problem(text: "\(source): conflict resolution must be lww or siblings, not \(value)")
      }
      keepsSiblings = value == "siblings"
    case "seconds": seconds = try Self.number(source, value, 1...86_400)
    case "rate": rate = try Self.number(source, value, 0...1_000_000)
    case "clients": clients = try Self.number(source, value, 1...256)
    case "nodes": nodes = try Self.number(source, value, 1...9)
    case "seed": seed = UInt64(try Self.number(source, value, 0...Int.max))
    case "keys": keys = try Self.number(source, value, 1...100_000)
    case "timeout":
      timeoutMilliseconds = Int(try Self.number(source, value, 0.05...60) * 1000)
    case "min-rate": minimumRate = try Self.number(source, value, 0...1_000_000)
    case "out": out = value
    case "bin": bin = value
    case "log-keep": logKeep = value
    case "plant": plant = value
    case "keep-data": keepsData = value == "true"
    case "force": replacesRun = true
    case "mode":
      guard let named = Mode(rawValue: value) else {
        throw Problem(text: "\(source): the mode must be cp or ap, not \(value)")
      }
      mode = named
    case "level":
      guard let named = QuorumLevel.allCases.first(where: { $0.name == value }) else {
        throw Problem(text: "\(source): the level must be one, quorum or all, not \(value)")
      }
      level = named
    case "system":
      guard let named = System(rawValue: value) else {
        throw Problem(text: "\(source): the system must be kvnode or etcd, not \(value)")
      }
      system = named
    default:
      guard value == "read-index" || value == "lease" else {
        throw Problem(text: "\(source): reads must be read-index or lease, not \(value)")
      }
      reads = value
    }
  }

  private static func number<Number: LosslessStringConvertible & Comparable>(
    _ source: String, _ value: String, _ range: ClosedRange<Number>
  ) throws(Problem) -> Number {
    guard let number = Number(value), range.contains(number) else {
      throw Problem(
        text: "\(source) needs a number from \(range.lowerBound) to \(range.upperBound), "
          + "not \(value)")
    }
    return number
  }

  // MARK: Derived settings

  /// A run that completes fewer operations per second than this is invalid.
  package var requiredRate: Double { minimumRate ?? (rate == 0 ? 10 : Double(rate) / 5) }

  /// The nemeses that inject faults, excluding those that only change membership.
  var faultNemeses: [String] {
    if !faults.isEmpty, faults.allSatisfy({ $0.action.change != nil }) { return [] }
    return nemeses.filter { $0 != "none" && !MemberChanges.isNemesis($0) }
  }

  /// The keyspace that clients use.
  var keyspace: KVKeyspace {
    mode == .ap ? KVKeyspace("ap", level: level, keepsSiblings: keepsSiblings) : .defaultKeyspace
  }

  /// The command line that repeats this run.
  package var command: String {
    var words = [
      "jepsen-lite run", "--workload \(workload)",
      schedule.map { "--schedule \($0)" } ?? "--nemesis \(nemeses.joined(separator: ","))",
      "--seconds \(Self.short(seconds))", "--rate \(rate)", "--clients \(clients)",
      "--nodes \(nodes)", "--seed \(seed)",
    ]
    if system != .kvnode { words.append("--system \(system.rawValue)") }
    if let bin { words.append("--bin \(bin)") }
    if let groups { words.append("--groups \(NetworkPartition.groups(groups).scheduleText)") }
    if mode == .ap { words.append("--mode ap --level \(level.name)") }
    if keepsSiblings { words.append("--conflict siblings") }
    if reads != "read-index" { words.append("--reads \(reads)") }
    if let logKeep { words.append("--log-keep \(logKeep)") }
    if let keys { words.append("--keys \(keys)") }
    if timeoutMilliseconds != RunArguments().timeoutMilliseconds {
      words.append("--timeout \(Self.short(Double(timeoutMilliseconds) / 1000))")
    }
    if let minimumRate { words.append("--min-rate \(Self.short(minimumRate))") }
    if let plant { words.append("--plant \(plant)") }
    if keepsData { words.append("--keep-data") }
    words.append("--out \(out)")
    return words.joined(separator: " ")
  }

  private static func short(_ number: Double) -> String {
    number == number.rounded() && abs(number) < 1e15 ? String(Int(number)) : String(number)
  }
}
