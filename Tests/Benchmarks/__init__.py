"""The benchmarks of docs/benchmarks.md. deploy/bench and Tests/Benchmarks/run start them."""
