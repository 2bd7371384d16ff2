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
	return frame(key, headers, "__key_schema_id", topic+"-key")
}

// ValueOf is KeyOf for the value.
func ValueOf(topic string, value []byte, headers []recordbatch.Header) *Framed {
	return frame(value, headers, "__value_schema_id", topic+"-value")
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

// frame prefers the last header of the name to the prefix of data, as Confluent's Java client does.
func frame(data []byte, headers []recordbatch.Header, headerName, subject string) *Framed {
	if data == nil {
		return nil
	}

	for _, h := range slices.Backward(headers) {
		if h.Key != headerName {
			continue
		}
		if len(h.Value) >= guidPrefixBytes && h.Value[0] == guidMagic {
			guid := registry.FormatGUID([16]byte(h.Value[1:]))
			return &Framed{SchemaRef{GUID: guid}, slices.Concat(h.Value[guidPrefixBytes:], data)}
		}

		data = slices.Concat(h.Value, data)
		break
	}

	if len(data) < idPrefixBytes || data[0] != idMagic {
		return nil
	}
	if id := int(int32(binary.BigEndian.Uint32(data[1:]))); id > 0 {
		return &Framed{SchemaRef{ID: id, Subject: subject}, data[idPrefixBytes:]}
	}
	return nil
}
