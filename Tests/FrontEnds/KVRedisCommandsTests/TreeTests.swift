import KVBase
import KVCommand
import Testing

@testable import KVRedisCommands

@Suite struct TreeTests {
  private let database = MemoryDatabase()

  @discardableResult private func change<Value>(
    _ key: Bytes = "k", _ body: (Tree) throws -> Value
  ) throws -> Value {
    try database.job { dataset in
      let collection = try StoredCollection.openOrCreate(key, .list, in: dataset)
      let value = try body(collection.tree)
      try collection.save()
      return value
    }
  }

  private func filler(_ count: Int, _ suffix: Int = 0) -> Bytes {
    Bytes([UInt8](repeating: 120, count: count) + String(suffix).utf8)
  }

  /// Checks that the rows are exactly those that the tree refers to.
  private func expectNoLeak() throws {
    let id = database.keys["k"]?.head?.id ?? 0
    var names: [Bytes] = []
    try change { tree in
      try database.job { dataset in
        let rows = TreeRows(in: dataset, id: id, last: .max)
        for entry in try tree.root.entries() {
          try rows.forEach(under: entry, of: tree.root) {
            names.append(RedisRow.page(UInt64($0), of: id))
          }
        }
      }
    }
    #expect(names.count == database.rows.count && Set(names) == Set(database.rows.keys))
    #expect((id == 0) == names.isEmpty)
  }

  @Test func bytesAreStable() throws {
    try change { try $0.set("a", to: "bc") }
    let prefix = "ff" + Bytes("redis:list:").hexadecimal
    #expect(
      database.keys["k"]?.value.hexadecimal == prefix + "0000000000000000" + "000000010600"
        + "0261046263")
    // A root with the leaves in rows 1 and 2. The key "mn" and its value have tails in 3 and 4.
    let head: [UInt8] = [4, 4, 0, 2, 8, 1, 0, 1, 1, 2, 109, 2, 1]
    let pages: [[UInt8]] = [[0, 2, 97, 2, 98], [0, 3, 109, 3, 1, 4], [110], [118]]
    database.keys["k"]?.value = CollectionHead(.list, id: 9, body: Bytes(head)).encoded
    for (row, page) in zip(1..., pages) {
      database.rows[RedisRow.page(UInt64(row), of: 9)] = Bytes(page)
    }
    #expect(
      try change { try $0.elements(0..<2).flatMap { [$0.key, $0.value] } } == ["a", "b", "mn", "v"])
    #expect(try change { try $0.rank(of: "mn") } == (1, true))
    try change { try $0.remove("mn") }
    #expect(database.rows.isEmpty && database.lastEntry.emptied == [9])
  }

  /// The argument is the length of the keys' common prefix, or `nil` for a list.
  @Test(arguments: [nil, 0, 120, 300]) func matchesSortedArray(prefix: Int?) throws {
    var random = SeededRandom(seed: UInt64(prefix ?? 1))
    var model: [(key: Bytes, value: Bytes)] = []
    func number(_ limit: Int) -> Int { Int.random(in: 0..<limit, using: &random) }
    func step(_ tree: Tree, grows: Bool) throws {
      let value = filler([0, 9, 100, 100, 120, 120, 200, 900][number(8)], number(3))
      let key = prefix.map { filler($0 + number(2) * 7, number(1500)) } ?? ""
      var rank = [0, model.count, number(model.count + 1), number(model.count + 1)][number(4)]
      if prefix != nil { rank = model.firstIndex { $0.key >= key } ?? model.count }
      let isFound = rank < model.count && (prefix == nil ? number(9) == 0 : model[rank].key == key)
      if prefix != nil { #expect(try tree.rank(of: key) == (rank, isFound)) }
      if grows, prefix != nil {
        #expect(try tree.set(key, to: value) == (isFound ? model[rank].value : nil))
      } else if grows {
        try isFound ? tree.replace(at: rank, by: value) : tree.insert(value, at: rank)
      } else if number(8) == 0 {
        let ranks = rank..<min(rank + number(model.count / 3 + 2), model.count)
        try tree.remove(ranks: ranks)
        model.removeSubrange(ranks)
      } else if rank < model.count {
        let old = model.remove(at: rank)
        #expect(try (prefix == nil ? tree.take(at: rank) : tree.remove(old.key)) == old.value)
      }
      if grows { model.replaceSubrange(rank..<rank + (isFound ? 1 : 0), with: [(key, value)]) }
    }
    for round in 0..<12 {
      try change { tree in
        for _ in 0..<(round % 6 < 3 ? 200 : 40) { try step(tree, grows: round % 6 < 3) }
        let start = number(model.count + 1)
        let part = try tree.elements(start..<start + 20, descending: true)
        #expect(part.map(\.key) == model[start...].prefix(20).reversed().map(\.key))
        #expect(try tree.elements(0..<tree.count).elementsEqual(model) { ($0.key, $0.value) == $1 })
      }
      try expectNoLeak()
    }
    try change { try $0.remove(ranks: 0..<$0.count) }
    #expect(database.keys.isEmpty && database.rows.isEmpty)
  }

  @Test(arguments: [false, true]) func queueFillsAndFreesPages(prepends: Bool) throws {
    let job = filler(120)
    try change { for _ in 0..<2000 { try $0.insert(job, at: prepends ? 0 : $0.count) } }
    #expect(database.rows.count < 2000 / 4 + 15)
    let reads = database.rowReads
    try change { try $0.replace(at: 1000, by: job) }
    #expect(database.rowReads - reads == 2)
    #expect(database.lastEntry.writes.all.count == 2, "only the leaf and the head are written")
    try change { try $0.remove(ranks: 1..<1999) }
    try change { tree in
      for _ in 0..<20 {
        try tree.insert(job, at: prepends ? 0 : tree.count)
        #expect(try tree.take(at: prepends ? tree.count - 1 : 0) == job)
      }
    }
    #expect(database.rows.isEmpty)
  }

  @Test func copyOfLargestElementsIsIndependent() throws {
    let key = filler(Limits.valueBytes + 15)
    let value = filler(Limits.valueBytes - 1)
    try change { tree in
      for number in 0..<30 { try tree.set(filler(200, number), to: "v") }
      try tree.set(key, to: value)
    }
    var record = try #require(database.keys["k"])
    record.value = try database.job { try StoredCollection.duplicate(record.value, in: $0) }
    database.keys["copy"] = record
    try change { try $0.remove(ranks: 0..<31) }
    #expect(try change("copy") { try $0.value(of: key) } == value)
    try change("copy") { try $0.remove(ranks: 0..<31) }
    #expect(database.rows.isEmpty)
  }

  @Test func systemCollectionHasNoKey() throws {
    for removes in [false, true] {
      try database.job { dataset in
        let scripts = try StoredCollection.system(RedisRow.scripts, in: dataset)
        let old = try removes ? scripts.tree.remove("a") : scripts.tree.set("a", to: filler(2000))
        #expect(old == (removes ? filler(2000) : nil))
        try scripts.save()
      }
      #expect(database.rows.count == (removes ? 0 : 2))
      #expect(database.keys.isEmpty && database.lastEntry.emptied.isEmpty)
    }
  }

  @Test func damageIsAnError() throws {
    try change { for number in 0..<40 { try $0.set(filler(130, number), to: "v") } }
    let keys = database.keys
    let rows = database.rows
    let nodes = rows.filter { $0.value[0] < 3 }.keys.sorted()
    var random = SeededRandom(seed: 1)
    var errors = 0
    func damaged(_ bytes: Bytes?) -> Bytes {
      var array = bytes?.array ?? []
      // Keys are mostly filler, and damage there leaves the structure intact.
      let offset = array.indices.filter { array[$0] != 120 }.randomElement(using: &random) ?? 0
      array[offset] = [0, 1, 2, 3, 127, 255].randomElement(using: &random) ?? 0
      return Bytes(array)
    }
    for round in 0..<150 {
      database.keys = keys
      database.rows = rows
      let name = nodes[round % nodes.count]
      if round % 3 == 0 {
        database.keys["k"]?.value = damaged(keys["k"]?.value)
      } else {
        database.rows[name] = round % 10 == 1 ? nil : damaged(rows[name])
      }
      do {
        try change { tree in
          try tree.set(filler(130, round), to: "w")
          try tree.remove(ranks: round % 20..<25)
          #expect(try tree.elements(0..<tree.count).count == tree.count)
        }
      } catch let error as CommandError {
        #expect(error == .damagedCollection)
        errors += 1
      }
    }
    #expect(errors > 50)
  }

  /// The argument is the length of the keys' common prefix, which determines the tree's height.
  @Test(arguments: [0, 100]) func aCursorFindsWhatASearchFinds(prefix: Int) throws {
    var random = SeededRandom(seed: UInt64(prefix))
    let keys = (1000..<1400).map { filler(prefix, $0) }
    try change { tree in
      for key in keys.dropFirst(5) where random.chance(2, in: 3) { try tree.set(key, to: key) }
      var cursor = Tree.Cursor()
      for step in [1, 3, 41, 150] {
        for key in stride(from: 0, to: keys.count, by: step).map({ keys[$0] }) + ["z", "z"] {
          let found = try tree.value(of: key, near: &cursor)
          #expect(try found == tree.value(of: key))
        }
      }
    }
  }
}
