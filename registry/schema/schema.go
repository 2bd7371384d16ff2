package schema

import (
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/internal/jsonshape"
)

// Type is a schema language, spelled as in the REST API.
type Type string

// The schema languages.
const (
	Avro     Type = "AVRO"
	Protobuf Type = "PROTOBUF"
	JSON     Type = "JSON"
)

// These limits are checked before a schema is parsed.
const (
	TextBytesMax  = 1 << 20
	TotalBytesMax = 4 << 20 // a schema with all its imports
	ReferencesMax = 500     // including transitive ones
	NestingMax    = 100
)

// Source is a schema with the schemas that it refers to.
type Source struct {
	Type Type
	Text string // for Protobuf, source text or a FileDescriptorProto in base64
	// Imports holds the transitive references, each after the ones that it depends on.
	Imports []Import
	// IsStored relaxes the checks for a schema that a registry has already accepted.
	IsStored bool
	// CountsMapEntries numbers the messages of Protobuf text as protoc does. Otherwise the entries of
	// its maps come last, as in Confluent's registry. See Numbering.
	CountsMapEntries bool
}

// Import is a referenced schema, under the name by which it is referenced.
type Import struct{ Name, Text string }

// Parser parses a schema. It reads no file or URL. Its error is a message for the schema's author.
type Parser func(Source) (Parsed, error)

// Parsed is a valid schema. It is immutable and safe for concurrent use.
type Parsed interface {
	// NormalForm is equal for all spellings of a schema. It does not cover the imports.
	NormalForm() string
	// Text returns the schema as source text that all clients can parse, so an Avro schema loses
	// its comments. Serialized returns a Protobuf schema's descriptor in base64, and the text of
	// any other schema.
	Text() (string, error)
	Serialized() (string, error)
	// CheckReads returns the reasons why this schema cannot read data of the writer's schema.
	CheckReads(writer Parsed, options CompareOptions) []Incompatibility
	// Decode converts the bytes after the schema ID to JSON, in bounded time and memory.
	Decode(payload []byte) ([]byte, error)
}

// Typed is implemented by every result of formats.Parse.
type Typed interface {
	// DecodeTyped is like Parsed.Decode, but shows Avro times of day as text and Confluent's Protobuf
	// decimals as numbers. It also names a Protobuf message other than the first, and the branch of
	// an Avro union if the value may not show it. It fails for a string that is not UTF-8.
	DecodeTyped(payload []byte) ([]byte, error)
	// DecodeValues returns the JSON for a filter. Unlike DecodeTyped, it fills in Protobuf's defaults,
	// shows wrapped 64-bit integers as numbers and the years before 1000 as text, and names the branch
	// of an Avro union only if the reader asks for a branch. It replaces invalid UTF-8. A Protobuf Any
	// has both "@type" and "type_url".
	DecodeValues(payload []byte, reader Reader) ([]byte, error)
	// Shape describes the results of DecodeValues for the records that have the given Checkable.RecordNames.
	// It returns nil for a JSON Schema.
	Shape(recordNames []string) *jsonshape.Shape
	// NewEncoder returns the inverse of Decode and DecodeTyped. message names a Protobuf message;
	// the default is the first one. It must be empty for the other languages.
	NewEncoder(message string) (Encoder, error)
}

// Reader describes the paths that a filter follows in a key or value.
type Reader interface {
	// MayRead reports whether the result can depend on a field with that name.
	MayRead(field string) bool
	// NamesAfter returns the names that can follow a name in a path. The name of the root is empty.
	NamesAfter(name string) []string
}

// Checkable is implemented by every result of formats.Parse.
type Checkable interface {
	// RecordNames returns the name of an Avro type, the title of a JSON Schema, or the name of the
	// Protobuf message that a payload selects. It returns a second name if clients number the
	// messages differently.
	RecordNames(payload []byte) ([]string, error)
	// Check returns an error unless the bytes after the schema ID fit the schema. The error names the
	// field. Check takes bounded memory. Only JSON Schema can need much time, and then ends after
	// timeMax with ErrTimeLimit.
	Check(payload []byte, timeMax time.Duration) error
}

// ErrTimeLimit reports a record whose validation was stopped.
var ErrTimeLimit = errors.New("validating the record exceeds the limit")

// Resolvable is implemented by every result of formats.Parse.
type Resolvable interface {
	// Resolved returns an Avro schema with its references inlined, and the Text of any other schema.
	Resolved() (string, error)
}

// Faulty is implemented by every result of formats.Parse.
type Faulty interface {
	// Faults describes the strict checks that a stored schema fails, apart from those of its imports.
	// A fault has the same text in every version that has it.
	Faults() []string
}

// Encoder converts one JSON value to the bytes after the schema ID, in bounded time and memory. If
// the value does not fit the schema, the error names the field. It is not safe for concurrent use.
type Encoder func(text []byte) ([]byte, error)

// CompareOptions configures Parsed.CheckReads.
type CompareOptions struct {
	// ReaderIsNew is true for a backward check and false for a forward check. The messages then
	// describe the change, and the fix, in terms of the new schema.
	ReaderIsNew bool
	IsLenient   bool // the compatibility policy LENIENT, which applies to JSON Schema
}

// Incompatibility is one reason to reject a new version.
type Incompatibility struct{ Path, Reason, Fix string }

func (i Incompatibility) String() string { return i.Path + ": " + i.Reason + "; " + i.Fix }
