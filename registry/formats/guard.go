package formats

import (
	"errors"
	"fmt"
	"time"

	"github.com/multiraftd/multiraftd/internal/jsonshape"
	"github.com/multiraftd/multiraftd/registry/formats/bounded"
	"github.com/multiraftd/multiraftd/registry/schema"
)

const errorBytesMax = 1000

// guarded adds the checks that all languages share, and keeps a panic from stopping the node.
type guarded struct {
	schema.Parsed
	language schema.Type
}

// finishCall must be deferred. It converts a panic to an error, and shortens an error that quotes
// too much of the input.
func finishCall(operation string, err *error) {
	cause := recover()
	if cause != nil {
		*err = fmt.Errorf("cannot %s: internal error: %v", operation, cause)
	}

	if *err != nil && len((*err).Error()) > errorBytesMax {
		*err = errors.New(bounded.Shorten((*err).Error(), errorBytesMax))
	}
}

func (g guarded) Text() (_ string, err error) {
	defer finishCall("print the schema", &err)

	return g.Parsed.Text()
}

func (g guarded) Decode(payload []byte) ([]byte, error) {
	return g.decode(schema.Parsed.Decode, payload)
}

func (g guarded) DecodeTyped(payload []byte) ([]byte, error) {
	decode := func(p schema.Parsed, payload []byte) ([]byte, error) { return p.(schema.Typed).DecodeTyped(payload) }
	return g.decode(decode, payload)
}

func (g guarded) DecodeValues(payload []byte, reader schema.Reader) ([]byte, error) {
	return g.decode(func(p schema.Parsed, payload []byte) ([]byte, error) {
		return p.(schema.Typed).DecodeValues(payload, reader)
	}, payload)
}

func (g guarded) Shape(recordNames []string) *jsonshape.Shape {
	return g.Parsed.(schema.Typed).Shape(recordNames)
}

func (g guarded) decode(method func(schema.Parsed, []byte) ([]byte, error), payload []byte) (_ []byte, err error) {
	defer finishCall("decode the record", &err)

	if len(payload) > bounded.RecordBytesMax {
		return nil, fmt.Errorf("the record has %d bytes; the limit for decoding is %d",
			len(payload), bounded.RecordBytesMax)
	}

	return method(g.Parsed, payload)
}

func (g guarded) RecordNames(payload []byte) (_ []string, err error) {
	defer finishCall("find the record name", &err)

	return g.Parsed.(schema.Checkable).RecordNames(payload)
}

func (g guarded) Check(payload []byte, timeMax time.Duration) (err error) {
	defer finishCall("check the record", &err)

	return g.Parsed.(schema.Checkable).Check(payload, timeMax)
}

func (g guarded) NewEncoder(message string) (_ schema.Encoder, err error) {
	defer finishCall("prepare the schema for encoding", &err)

	if message != "" && g.language != schema.Protobuf {
		return nil, fmt.Errorf("a message name applies only to Protobuf, but the schema has type %s", g.language)
	}

	encode, err := g.Parsed.(schema.Typed).NewEncoder(message)
	if err != nil {
		return nil, err
	}

	return func(text []byte) (payload []byte, err error) {
		defer finishCall("encode the record", &err)

		payload, err = encode(text)
		if len(payload) > bounded.RecordBytesMax {
			return nil, bounded.ErrEncodedSize
		}

		return payload, err
	}, nil
}

func (g guarded) CheckReads(writer schema.Parsed, options schema.CompareOptions) []schema.Incompatibility {
	found, err := g.compare(writer.(guarded), options)
	if err != nil {
		return []schema.Incompatibility{{Path: bounded.RootPath, Reason: err.Error(), Fix: bounded.SkipCheckFix}}
	}

	return found
}

func (g guarded) compare(writer guarded, options schema.CompareOptions) (_ []schema.Incompatibility, err error) {
	defer finishCall("compare the schemas", &err)

	if writer.language != g.language {
		return nil, fmt.Errorf("a schema of type %s cannot read data of type %s", g.language, writer.language)
	}

	return g.Parsed.CheckReads(writer.Parsed, options), nil
}
