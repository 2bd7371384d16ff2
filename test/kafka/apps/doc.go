// Package apps tests real applications from Maven Central against three multiraftd processes.
//
// Each application has a subdirectory with a pom.xml, which lists its libraries, and a Main.java.
// Service manifests go in its META-INF directory.
//
// `make test-apps` compiles each one into bin/apps/NAME and runs the tests, which are skipped
// otherwise. To add an application, add its directory and a test that uses package harness.
//
// The package imports no product code.
package apps
