package console

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/decoding"
)

const plainTextHint = `To store the text unchanged, choose the format "plain text"`

// encodeRecord replaces the JSON of the key and the value with the format of the topic's subjects.
// A part without a subject stays as it is, and so does a part for which the form asks for plain
// text.
func (c *Console) encodeRecord(ctx context.Context, r *http.Request, topic string, record *multiraftv1.Record) error {
	for _, part := range []struct {
		name, message string
		data          *[]byte
	}{{"key", "", &record.Key}, {"value", strings.TrimSpace(r.FormValue("message")), &record.Value}} {
		format := r.FormValue(part.name + "_format")
		if format == nullFormat && *part.data == nil {
			continue
		}
		if format != "" && format != plainFormat {
			return usageError(fmt.Sprintf("the field %s_format must be empty or plain, not %.40q", part.name, format))
		}
		if format == plainFormat || c.cfg.Schemas == nil || part.name == "key" && record.Key == nil {
			continue
		}

		subject := topic + "-" + part.name
		encoded, err := c.encodeWithSubject(ctx, subject, part.message, *part.data)
		if err != nil {
			return fmt.Errorf("nothing was appended: cannot encode the %s with subject %q: %w. %s",
				part.name, subject, err, plainTextHint)
		}

		*part.data = encoded
	}
	return nil
}

// encodeWithSubject returns the text itself only if the registry confirms that the subject does not
// exist. Plain text would stop the consumers of a topic that has a schema.
func (c *Console) encodeWithSubject(ctx context.Context, subject, message string, text []byte) ([]byte, error) {
	version, err := c.cfg.Schemas.Version(ctx, subject, registry.Latest)
	switch {
	case registry.CodeOf(err) == registry.SubjectNotFound && message == "":
		return text, nil
	case err != nil:
		return nil, err
	case version.HasRuleSet():
		return nil, usageError(decoding.ErrRuleSet.Error())
	}

	return c.cfg.Schemas.Encode(ctx, version, message, text)
}
