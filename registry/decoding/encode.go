package decoding

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/multiraftd/multiraftd/registry/schema"
)

// ErrRuleSet is the reason not to encode with a version that has rules. A rule can encrypt a field,
// which the record would then expose.
var ErrRuleSet = errors.New("the version has a rule set, which only Confluent's serializers can run")

// ErrDuplicateID is the reason not to encode with an ID for which consumers can get another schema.
var ErrDuplicateID = errors.New(
	"the ID also belongs to another schema; register the schema again, which gives it a new ID")

// LookUpForWriting returns the schema of a subject's version. It fails if a consumer that sends only
// the ID gets another schema.
func LookUpForWriting(ctx context.Context, lookup Lookup, ref SchemaRef) (schema.Parsed, error) {
	own, err := lookup(ctx, ref)
	if err != nil {
		return nil, err
	}

	byID, err := lookup(ctx, SchemaRef{ID: ref.ID})
	if err == nil && byID.NormalForm() != own.NormalForm() {
		return nil, ErrDuplicateID
	}
	return own, err
}

// NewEncoder returns an encoder whose results start with the schema ID. message names a Protobuf
// message, and may be empty.
func NewEncoder(id int, parsed schema.Parsed, message string) (schema.Encoder, error) {
	encode, err := parsed.(schema.Typed).NewEncoder(message)
	if err != nil {
		return nil, err
	}

	return func(text []byte) ([]byte, error) {
		payload, err := encode(text)
		if err != nil {
			return nil, err
		}

		return append(binary.BigEndian.AppendUint32([]byte{idMagic}, uint32(id)), payload...), nil
	}, nil
}

// Typed returns a Lookup that makes a Decoder use schema.Typed.DecodeTyped.
func Typed(lookup Lookup) Lookup {
	return func(ctx context.Context, ref SchemaRef) (schema.Parsed, error) {
		parsed, err := lookup(ctx, ref)
		if err != nil {
			return nil, err
		}

		return typedSchema{parsed}, nil
	}
}

type typedSchema struct{ schema.Parsed }

func (s typedSchema) Decode(payload []byte) ([]byte, error) {
	return s.Parsed.(schema.Typed).DecodeTyped(payload)
}

func unwrapTyped(parsed schema.Parsed) schema.Parsed {
	if typed, ok := parsed.(typedSchema); ok {
		return typed.Parsed
	}
	return parsed
}
