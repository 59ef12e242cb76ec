/// Returns the first position at which a monotonic condition holds, or `count`.
@inlinable package func firstPosition(below count: Int, where holds: (Int) -> Bool) -> Int {
  var low = 0
  var high = count
  while low < high {
    let middle = (low + high) / 2
    if holds(middle) { high = middle } else { low = middle + 1 }
  }
  return low
}
