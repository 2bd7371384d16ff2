package registryapi

import (
	"context"
	"fmt"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/registry"
)

const validationNotesMax = 10

// validationNotes names the topics whose schema validation accepts no record, or checks none.
func (s *Service) validationNotes(ctx context.Context) (notes []*multiraftv1.HealthReason) {
	var state *snapshot
	for t := range s.topic.Meta().Topics() {
		name, rules := t.GetName(), topicsetting.SchemaRulesOf(t.GetConfig().GetSettings())
		if len(notes) >= validationNotesMax {
			break
		}

		if rules.ChecksPayload && !rules.IsEnabled() {
			notes = append(notes, &multiraftv1.HealthReason{
				Kind: healthkind.PayloadsUnchecked,
				What: fmt.Sprintf("topic %s does not check payloads", name),
				Why:  topicsetting.SchemaValidationPayload + " is true, but neither keys nor values are validated",
				Try: "run " + usertext.Command("mrctl topic alter %s --config "+
					topicsetting.ValueSchemaValidation+"=true",
					name),
			})
		}

		for _, subject := range rules.RequiredSubjects(name) {
			if state == nil {
				current, err := s.reader.readToEnd(ctx)
				if err != nil { // other findings report unavailable partitions
					s.topic.Logger.Debug("health cannot look for the subjects of validated topics", "err", err)
					return notes
				}
				state = &current
			}

			if _, err := state.Version(subject, registry.Latest, true); err != nil && !metadata.IsFollowing(t) {
				notes = append(notes, &multiraftv1.HealthReason{
					Kind: healthkind.SubjectMissing,
					What: fmt.Sprintf("topic %s requires subject %s, which does not exist", name, subject),
					Why:  "the topic validates schemas, so its records are invalid until a schema is registered",
					Try: "start a producer that registers its schema, or run " +
						usertext.Command("mrctl schema register %s FILE", subject),
				})
			}
		}
	}
	return notes
}
