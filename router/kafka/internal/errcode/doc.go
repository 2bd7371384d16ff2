// Package errcode maps the errors of the broker core, the coordinators and authorization to Kafka
// error codes. A mapping that only one feature needs is in that feature's package.
package errcode
