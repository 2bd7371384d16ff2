package formats

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/multiraftd/multiraftd/registry/formats/bounded"
	"github.com/multiraftd/multiraftd/registry/formats/internal/avro"
	"github.com/multiraftd/multiraftd/registry/formats/internal/jsonschema"
	"github.com/multiraftd/multiraftd/registry/formats/internal/protobuf"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// Parse is the schema.Parser for all three languages.
func Parse(source schema.Source) (_ schema.Parsed, err error) {
	defer finishCall("parse the schema", &err)

	source, err = cleanSource(source)
	if err != nil {
		return nil, err
	}

	var parsed schema.Parsed
	switch source.Type {
	case schema.Avro:
		parsed, err = avro.Parse(source)
	case schema.Protobuf:
		parsed, err = protobuf.Parse(source)
	case schema.JSON:
		parsed, err = jsonschema.Parse(source)
	default:
		err = fmt.Errorf("unknown schema type %q; use AVRO, PROTOBUF or JSON", source.Type)
	}
	if err != nil {
		return nil, err
	}

	return guarded{Parsed: parsed, language: source.Type}, nil
}

// cleanSource checks the size limits, and returns a copy without byte order marks and CR LF.
func cleanSource(source schema.Source) (_ schema.Source, err error) {
	if len(source.Imports) > schema.ReferencesMax {
		return source, fmt.Errorf("the schema has %d direct and transitive references; the limit is %d",
			len(source.Imports), schema.ReferencesMax)
	}

	total := len(source.Text)
	source.Text, err = cleanText(source.Text)
	if err != nil {
		return source, err
	}

	source.Imports = slices.Clone(source.Imports)
	for i, imported := range source.Imports {
		err = bounded.CheckName(imported.Name)
		if err != nil {
			return source, err
		}

		source.Imports[i].Text, err = cleanText(imported.Text)
		if err != nil {
			return source, fmt.Errorf("reference %q: %w", imported.Name, err)
		}

		total += len(imported.Text)
		if total > schema.TotalBytesMax {
			return source, fmt.Errorf("the schema and its references exceed the limit of %d bytes",
				schema.TotalBytesMax)
		}
	}

	return source, nil
}

func cleanText(text string) (string, error) {
	if len(text) > schema.TextBytesMax {
		return "", fmt.Errorf("the schema has %d bytes; the limit is %d", len(text), schema.TextBytesMax)
	}
	if !utf8.ValidString(text) {
		return "", errors.New("the schema is not valid UTF-8")
	}

	text = strings.TrimPrefix(text, "\ufeff")
	if strings.TrimSpace(text) == "" {
		return "", errors.New("the schema is empty")
	}

	return strings.ReplaceAll(text, "\r\n", "\n"), nil
}
