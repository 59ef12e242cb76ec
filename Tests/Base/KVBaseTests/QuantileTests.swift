import KVBase
import Testing

@Suite struct QuantileTests {
  @Test(arguments: [0, 500, 900, 990, 999, 1000])
  func aQuantileIsTheLowestValueThatCoversItsShare(thousandths: Int) {
    let share = Double(thousandths) / 1000
    #expect([Int]().quantile(share) == nil)
    for count in [1, 2, 3, 10, 99, 100, 101, 1000, 3000] {
      let values = Array(1...count)
      #expect(values.quantile(share) == values.first { $0 * 1000 >= count * thousandths })
    }
  }
}
