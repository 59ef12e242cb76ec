/// The version number shared by `kvnode`, `kvctl` and `kvbench`.
package enum ToolVersion {
  package static let current = "0.7.0"
}
