// Package protobuf parses, prints and compares Protobuf schemas, and converts Protobuf records.
//
// A schema is source text or a FileDescriptorProto in base64. Its normal form is the linked descriptor
// with sorted declarations. Messages keep their order, because a record names its message by index.
// The position of map entries among them is described separately, by schema.Numbering.
//
// Confluent's Java code is more lenient than protoc, and tools such as Kafka Connect depend on that.
// The package escapes the names and sets aside the options that the compiler would reject.
package protobuf
