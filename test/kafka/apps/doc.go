// Package apps tests real applications from Maven Central against three multiraftd processes.
//
// Each application has a subdirectory with a pom.xml, which lists its libraries, and a Main.java.
// Service manifests go in its META-INF directory.
//
// `make test-apps` compiles each one into bin/apps/NAME and runs the tests, which are skipped
// otherwise. To add an application, add its directory and a test that uses package harness.
//
// Kafka Streams must restore its state from compacted changelogs after it and a leader are killed.
// With exactly-once processing, Kafka Streams, Flink and Kafka Connect must deliver each value once
// after they and their transaction coordinator are killed. Spring Boot must work with only the
// permissions that the manual gives it.
//
// The package imports no product code.
package apps
