// Package avrodiff compares the registry's Avro compatibility check with Apache Avro's on generated
// pairs of schemas. Run it with `make test-registry-avro`.
package avrodiff
