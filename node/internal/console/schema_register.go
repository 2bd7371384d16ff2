package console

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// registerSchemaForm returns the form that registers a schema. If the URL names a subject, the form
// starts with that subject's latest version.
func (c *Console) registerSchemaForm(r *http.Request, v *visitor) (*formPage, error) {
	subject := formField{
		Name:     "subject",
		Label:    "Subject",
		Hint:     "The values of the topic orders have the subject orders-value, and its keys have orders-key.",
		Required: true,
	}
	format := formField{
		Name:    "type",
		Label:   "Format",
		Options: []string{string(schema.Avro), string(schema.Protobuf), string(schema.JSON)},
	}
	text := formField{Name: "schema", Label: "Schema", Type: "textarea", Required: true}
	f := &formPage{
		Title:     "Register schema",
		CancelURL: "/schemas",
		Text:      []string{"The schema must satisfy the subject's compatibility level."},
	}

	if name := r.URL.Query().Get("name"); name != "" {
		latest, err := c.cfg.Schemas.Version(v.ctx, name, registry.Latest)
		if err != nil {
			return nil, err
		}
		if len(latest.References) > 0 {
			f.Summary = "This form cannot set references. To keep them, use mrctl schema register."
		}

		subject.Value, format.Value = name, string(latest.Type)
		text.Value = cmp.Or(indentJSON([]byte(latest.Text)), latest.Text)
		f.CancelURL = pageURL("/subject", "name", name)
	}

	f.Fields = []formField{subject, format, text}
	return f, nil
}

func (c *Console) registerSchema(r *http.Request, v *visitor) (string, error) {
	subject := strings.TrimSpace(normalizeText(r.PostFormValue("subject")))
	text := strings.TrimSpace(normalizeText(r.PostFormValue("schema")))
	if text == "" {
		return "", usageError("nothing was registered: the schema is empty")
	}

	ctx := v.contextForAction("register-schema", "subject:"+subject)
	result, err := c.cfg.Schemas.Register(ctx, subject, r.PostFormValue("type"), text)
	if err != nil {
		return "", err
	}

	done := "schema-exists"
	if result.IsNew {
		done = "schema-registered"
	}
	return pageURL("/subject", "name", subject, "version", result.Version, "done", done), nil
}
