package apply

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/schemafile"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/formats"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// schemaSpec is a schema in the file.
type schemaSpec struct {
	subject       string
	compatibility string // in upper case, or empty
	// Exactly one of path and text is set.
	path, text, typeName string
	references           []string
	line                 int

	request registry.Request // set by load
	err     error            // why the values are invalid
}

func (r *fileReader) readSchema(n *yaml.Node) *schemaSpec {
	fields := r.mapping(n, "a schema", "subject", "file", "schema", "type", "references", "compatibility")
	if r.text(fields["subject"], "subject") == "" {
		r.failf(n, "the schema has no subject")
	}

	s := &schemaSpec{
		subject:       r.readName(n, fields["subject"], kindSchema),
		compatibility: strings.ToUpper(r.text(fields["compatibility"], "compatibility")),
		path:          r.text(fields["file"], "file"),
		typeName:      r.text(fields["type"], "type"),
		line:          n.Line,
	}

	// A schema has its own size limit.
	if r.has(fields["schema"], yaml.ScalarNode, "schema", "text; put it in quotes, or on the lines after |") {
		s.text = schemafile.NormalizeLineEndings(fields["schema"].Value)
	}
	for _, reference := range r.list(fields["references"], "references", schema.ReferencesMax) {
		s.references = append(s.references, r.text(reference, "an item of references"))
	}
	return s
}

// load reads the schema's file, if any, and sets s.request or s.err.
func (s *schemaSpec) load() {
	err := s.buildRequest()
	switch {
	case err == nil:
		return
	case errors.Is(err, schemafile.ErrUnknownType):
		err = fmt.Errorf("%w; set type to avro, protobuf or json", err)
	case errors.Is(err, fs.ErrNotExist):
		// A retry does not read the file again, so the error must not look transient.
		err = errors.New(err.Error() + "; a relative path starts at the working directory")
	}
	s.err = refusedError{fmt.Errorf("line %d: %w", s.line, err)}
}

func (s *schemaSpec) buildRequest() (err error) {
	if err := registry.ValidateSubject(s.subject); err != nil {
		return err
	}
	if s.compatibility != "" {
		level := registry.Fields{"compatibility": json.RawMessage(strconv.Quote(s.compatibility))}
		if _, err := registry.ParseConfig(level); err != nil {
			return err
		}
	}

	switch {
	case (s.path == "") == (s.text == ""):
		return errors.New("exactly one of file and schema must be set")
	case s.path != "":
		s.request, err = schemafile.Load(s.path, s.typeName)
	default:
		s.request, err = schemafile.FromText("the schema", s.text, s.typeName)
	}
	if err != nil {
		return err
	}

	// Only the registry has the referenced schemas.
	if len(s.references) > 0 {
		s.request.References, err = schemafile.ParseReferences(s.references)
		return cmp.Or(err, s.request.Validate())
	}

	_, err = formats.Parse(schema.Source{Type: s.request.Type, Text: s.request.Text})
	return err
}
