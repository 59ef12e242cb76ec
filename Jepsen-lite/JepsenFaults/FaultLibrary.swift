internal import Glibc

/// Locates the fault library and checks whether it can be preloaded into a program.
package enum FaultLibrary {
  package static let fileName = "libjepsen-faults.so"

  /// Returns the library's path: `JEPSEN_FAULTS_LIBRARY` if that is set, otherwise the file in the
  /// running program's directory or up to two levels above it. Returns `nil` if the file is missing
  /// or unreadable. `swift build --product jepsen-faults` builds the library.
  package static func find() -> String? {
    if let given = unsafe getenv("JEPSEN_FAULTS_LIBRARY") {
      let path = unsafe String(cString: given)
      return unsafe access(path, R_OK) == 0 ? path : nil
    }
    guard let program = Folder.target(of: "/proc/self/exe") else { return nil }
    let folder = program.split(separator: "/").dropLast()
    // Also search parent directories, because tests run from a bundle below the build products.
    for depth in 0..<min(3, folder.count) {
      let path = "/" + folder.dropLast(depth).joined(separator: "/") + "/" + fileName
      if unsafe access(path, R_OK) == 0 { return path }
    }
    return nil
  }

  /// For tests: returns the reason why disk and clock faults cannot be injected into `program`, or
  /// `nil` if the program is dynamically linked and can load the library.
  package static func incompatibility(with program: String) -> String? {
    guard let head = Folder.head(of: program, count: 1 << 16) else {
      return "\(program) can't be read"
    }
    guard head.starts(with: [0x7f, 0x45, 0x4c, 0x46]), head.count > 64, head[4] == 2 else {
      return "\(program) is not a 64-bit program"
    }
    func number(_ at: Int, _ bytes: Int) -> Int {
      (0..<bytes).reduce(0) { $0 | Int(head[at + $1]) << (8 * $1) }
    }
    let table = number(32, 8)
    let size = number(54, 2)
    let count = number(56, 2)
    guard size >= 4, table >= 0, count < 1000, table + size * count <= head.count else {
      return "\(program) has no valid ELF program header table"
    }
    // Look for PT_INTERP (3), which names the dynamic loader. The loader implements LD_PRELOAD.
    let isDynamic = (0..<count).contains { number(table + $0 * size, 4) == 3 }
    return isDynamic
      ? nil
      : "\(program) is statically linked and can't load the fault library:"
        + " disk and clock faults are unavailable"
  }
}
