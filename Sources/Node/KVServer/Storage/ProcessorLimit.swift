/// Finds how many processors the process may use, from its affinity and its quota in cgroup v2.
enum ProcessorLimit {
  /// `files` reads the system's files and locates the cgroups. Returns 1 without `/proc`.
  static func count(_ files: MemoryLimit) -> Int {
    func words(_ path: String) -> [Substring] {
      files.read(path).split(whereSeparator: \.isWhitespace)
    }
    let status: [Substring] = words("/proc/self/status")
    let mask: Substring = status.drop { $0 != "Cpus_allowed:" }.dropFirst().first ?? ""
    var count: Int = mask.compactMap(\.hexDigitValue).reduce(0) { $0 + $1.nonzeroBitCount }
    for directory in files.cgroupDirectories {
      // The file has the quota or the word "max", and then the period.
      let numbers: [Int] = words(directory + "/cpu.max").compactMap { Int($0) }
      if numbers.count == 2, numbers[1] > 0 { count = min(count, numbers[0] / numbers[1]) }
    }
    return max(1, count)
  }
}
