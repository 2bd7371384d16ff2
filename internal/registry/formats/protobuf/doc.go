// Package protobuf parses, prints and compares Protobuf schemas, and decodes Protobuf records.
//
// A schema is source text or a FileDescriptorProto in base64. Its identity is the linked descriptor
// without file name and source information. The order of messages is part of that identity, because
// a record names its message by index.
package protobuf
