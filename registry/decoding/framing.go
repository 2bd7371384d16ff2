package decoding

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/registry"
)

const (
	idMagic, idPrefixBytes     = 0, 1 + 4
	guidMagic, guidPrefixBytes = 1, 1 + 16
)

// These headers name the schema of a key or value that has no prefix.
const (
	KeyHeader   = "__key_schema_id"
	ValueHeader = "__value_schema_id"
)

// SchemaRef names a schema by its ID or by its GUID.
type SchemaRef struct {
	ID   int
	GUID string
	// Subject decides between two schemas that have the same ID. It may be empty.
	Subject string
}

func (r SchemaRef) String() string {
	if r.GUID != "" {
		return fmt.Sprintf("schema %.40s", r.GUID)
	}
	return fmt.Sprint("schema ", r.ID)
}

// Framed is a key or value with its schema.
type Framed struct {
	Schema  SchemaRef
	Payload []byte // for Protobuf, it starts with the message indexes
}

// KeyOf returns nil if a record's key names no schema.
func KeyOf(topic string, key []byte, headers []recordbatch.Header) *Framed {
	return frame(key, headers, KeyHeader, topic+"-key")
}

// ValueOf is KeyOf for the value.
func ValueOf(topic string, value []byte, headers []recordbatch.Header) *Framed {
	return frame(value, headers, ValueHeader, topic+"-value")
}

// PlainParts returns those of "value" and "key" that are not null and name no schema.
func PlainParts(topic string, key, value []byte, headers []recordbatch.Header) (parts []string) {
	if value != nil && ValueOf(topic, value, headers) == nil {
		parts = append(parts, "value")
	}
	if key != nil && KeyOf(topic, key, headers) == nil {
		parts = append(parts, "key")
	}
	return parts
}

// PlainTextWarning describes the harm of a part from PlainParts whose subject exists.
func PlainTextWarning(topic, part string) string {
	return fmt.Sprintf("the %s has no schema ID, although subject %s-%[1]s exists, so consumers that use the "+
		"schema cannot read it", part, topic)
}

func frame(data []byte, headers []recordbatch.Header, headerName, subject string) *Framed {
	var header []byte
	for _, h := range headers {
		if h.Key == headerName {
			header = h.Value
		}
	}

	f, ok := Split(data, header)
	if data == nil || !ok {
		return nil
	}
	if f.Schema.GUID == "" {
		f.Schema.Subject = subject
	}
	return &f
}

// Split separates a key or value from its schema. header is the value of the record's last KeyHeader or
// ValueHeader. It takes precedence over the prefix of data, as in Confluent's Java client.
func Split(data, header []byte) (_ Framed, ok bool) {
	if len(header) >= guidPrefixBytes && header[0] == guidMagic {
		return Framed{SchemaRef{GUID: registry.FormatGUID([16]byte(header[1:]))},
			withPrefix(header[guidPrefixBytes:], data)}, true
	}

	data = withPrefix(header, data)
	if len(data) < idPrefixBytes || data[0] != idMagic {
		return Framed{}, false
	}

	id := int(int32(binary.BigEndian.Uint32(data[1:])))
	return Framed{SchemaRef{ID: id}, data[idPrefixBytes:]}, id > 0
}

func withPrefix(prefix, data []byte) []byte {
	if len(prefix) == 0 {
		return data
	}
	return slices.Concat(prefix, data)
}
