// Package decoding converts keys and values in Confluent's wire format to JSON, and back. That
// format is a zero byte, a schema ID of four bytes in big-endian order, and the payload.
package decoding
