package schemafile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// fileBytesMax is enough for the largest schema in UTF-16 with CR LF.
const fileBytesMax = 4 * schema.TextBytesMax

// ErrUnknownType means that the caller must name the type of a schema. The caller explains how.
var ErrUnknownType = errors.New("unknown schema type")

var (
	lineEndings      = strings.NewReplacer("\r\n", "\n", "\r", "\n")
	referencePattern = regexp.MustCompile(`^([^=]+)=(.+):([1-9]\d{0,8})$`)
)

// NormalizeLineEndings replaces CR LF and CR with LF.
func NormalizeLineEndings(text string) string { return lineEndings.Replace(text) }

// Load reads the schema in a file. If typeName is empty, it infers the type.
func Load(path, typeName string) (request registry.Request, err error) {
	if err := cliutil.ExpandHomeInPaths(&path); err != nil {
		return request, cli.UsageError(err)
	}

	file, err := os.Open(path)
	if err != nil {
		return request, err
	}
	defer file.Close()

	text, err := readText(file)
	if err != nil {
		return request, fmt.Errorf("cannot read %s: %w", path, err)
	}
	return FromText(path, text, typeName)
}

// FromText is like Load for a text in memory. path appears in errors, and its extension can decide the
// type.
func FromText(path, text, typeName string) (request registry.Request, err error) {
	request.Text = text
	request.Type = cmp.Or(schema.Type(strings.ToUpper(typeName)), inferType(path, request.Text))
	if request.Type == "" && strings.EqualFold(filepath.Ext(path), ".json") {
		if err := json.Unmarshal([]byte(request.Text), new(json.RawMessage)); err != nil {
			return request, fmt.Errorf("%s is not valid JSON: %w", path, err)
		}
	}

	if !slices.Contains([]schema.Type{schema.Avro, schema.Protobuf, schema.JSON}, request.Type) {
		return request, fmt.Errorf("%w for %s", ErrUnknownType, path)
	}
	return request, request.Validate()
}

// readText returns UTF-8 with LF line endings and without a byte order mark.
func readText(r io.Reader) (string, error) {
	raw, err := io.ReadAll(io.LimitReader(r, fileBytesMax+1))
	if err != nil {
		return "", err
	}
	if len(raw) > fileBytesMax {
		return "", fmt.Errorf("the schema exceeds the limit of %d MiB", schema.TextBytesMax>>20)
	}

	text, err := usertext.DecodeStrict(raw)
	if err != nil {
		return "", err
	}
	if len(bytes.TrimSpace(text)) == 0 {
		return "", errors.New("the file is empty")
	}
	return lineEndings.Replace(string(text)), nil
}

// inferType returns "" if the type is ambiguous. For example, {"type":"string"} is valid in both
// Avro and JSON Schema, and files of both types can end in .json.
func inferType(path, text string) schema.Type {
	switch strings.ToLower(filepath.Ext(path)) {
	case ".avsc":
		return schema.Avro
	case ".proto":
		return schema.Protobuf
	}

	var object registry.Fields
	isObject := json.Unmarshal([]byte(text), &object) == nil

	switch {
	case slices.Contains([]string{"record", "enum", "fixed", "map"}, object.Text("type")):
		return schema.Avro
	case object["$schema"] != nil || object["properties"] != nil || object.Text("type") == "object":
		return schema.JSON
	case !isObject && strings.HasPrefix(strings.TrimSpace(text), "syntax"):
		return schema.Protobuf
	}
	return ""
}

// ParseReferences parses values of the form NAME=SUBJECT:VERSION.
func ParseReferences(values []string) (references []registry.Reference, _ error) {
	for _, value := range values {
		parts := referencePattern.FindStringSubmatch(value)
		if parts == nil {
			return nil, fmt.Errorf("invalid reference %q; use NAME=SUBJECT:VERSION, as in money.proto=money:1", value)
		}

		number, _ := strconv.Atoi(parts[3]) // cannot fail for nine digits
		references = append(references, registry.Reference{Name: parts[1], Subject: parts[2], Version: number})
	}
	return references, nil
}
