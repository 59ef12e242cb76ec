import Foundation
import JepsenFaults
import TestSupport
import Testing

@testable import JepsenRun
@testable import JepsenSupport

@Suite struct NemesisBitsTests {
  @Test func aFlippedBitIsRestoredUnlessItWasOverwritten() throws {
    let temporary = try TemporaryDirectory()
    let folder = temporary.path + "/folder"
    #expect(Scratch.makeDirectory(folder) && Scratch.makeDirectory(folder + "/data"))
    let path = folder + "/data/file"
    let before = String(repeating: "one line of the file's sample contents\n", count: 100)
    Scratch.append(before, to: path)
    func flip(_ seed: UInt64) throws -> DamagedBit {
      let rot = try BitRot.flip(
        below: folder + "/data", of: "", bits: 1, seed: seed, backup: folder + "/backup")
      return DamagedBit(try #require(rot.flips.first))
    }
    let first = try flip(1)
    #expect(Scratch.read(path) != before)
    // Restoring the bit keeps data that was appended in the meantime.
    Scratch.append("more", to: path)
    #expect(first.restore())
    #expect(Scratch.read(path) == before + "more")
    #expect(!first.restore(), "the bit is already restored")

    let second = try flip(2)
    let replacement = String(repeating: "something else altogether\n", count: 200)
    Scratch.remove(path)
    Scratch.append(replacement, to: path)
    #expect(!second.restore())
    #expect(Scratch.read(path) == replacement)
  }
}
