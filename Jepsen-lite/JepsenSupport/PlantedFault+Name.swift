package import KVBase

extension PlantedFault {
  /// Corrects the letter case of a planted fault's name. Returns any other text unchanged.
  package static func canonicalName(_ text: String) -> String {
    allCases.first { $0.rawValue.lowercased() == text.lowercased() }?.rawValue ?? text
  }
}
