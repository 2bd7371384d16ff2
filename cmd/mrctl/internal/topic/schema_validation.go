package topic

import (
	"context"
	"fmt"
	"io"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/internal/usertext"
)

// warnAboutMissingSubjects warns if a topic with these settings accepts no record yet, or checks none.
func warnAboutMissingSubjects(
	ctx context.Context, c *client.Client, topic string, settings map[string]string, stderr io.Writer,
) {
	rules := topicsetting.SchemaRulesOfMap(settings)
	if !rules.IsEnabled() && rules.ChecksPayload {
		fmt.Fprintf(stderr, "mrctl: warning: no payload is checked unless you also set %s=true\n",
			topicsetting.ValueSchemaValidation)
	}
	if len(rules.RequiredSubjects(topic)) == 0 {
		return
	}

	found, err := c.DescribeRegistry(ctx, topic)
	if err != nil {
		fmt.Fprintf(stderr, "mrctl: warning: cannot check whether the topic has a schema: %v\n", err)
		return
	}

	for _, subject := range rules.MissingSubjects(topic, found) {
		fmt.Fprintf(stderr, "mrctl: warning: subject %s does not exist, or you may not read it. No record is valid "+
			"until a producer registers its schema, or you run %s\n", subject,
			usertext.Command("mrctl schema register %s FILE", subject))
	}
}
