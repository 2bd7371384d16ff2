package schema

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/registryclient"
	"github.com/multiraftd/multiraftd/registry"
)

var levelPattern = regexp.MustCompile(`(?i)^(NONE|(BACKWARD|FORWARD|FULL)(_TRANSITIVE)?)$`)

func newCompatibilityCommand(o *options) *cobra.Command {
	return &cobra.Command{
		Use:   "compatibility [SUBJECT] [LEVEL]",
		Short: "Show or set the compatibility level of a subject, or the global level",
		Long: `Show or set the compatibility level of a subject, or the global level.

LEVEL is BACKWARD, FORWARD, FULL, one of those with the suffix _TRANSITIVE, or NONE.`,
		Example: cli.FormatExamples("mrctl schema compatibility", "mrctl schema compatibility orders-value FULL"),
		Args:    cobra.MaximumNArgs(2),
		RunE:    o.withClient(o.showOrSetLevel),
	}
}

func (o *options) showOrSetLevel(ctx context.Context, args []string) (err error) {
	var subject, level string
	switch {
	case len(args) == 2:
		subject = args[0]
		level = strings.ToUpper(args[1])
	case len(args) == 1 && levelPattern.MatchString(args[0]):
		level = strings.ToUpper(args[0])
		if level != args[0] {
			return cli.UsageError(fmt.Errorf("%q could be a subject; to set the global level, pass %s", args[0], level))
		}
	case len(args) == 1:
		subject = args[0]
	}

	path := registryclient.ConfigPath(subject)
	if level == "" {
		var config registry.Fields
		err = o.client.Get(ctx, path+"?defaultToGlobal=true", &config)
		level = config.Text("compatibilityLevel")
	} else {
		err = o.client.Change(ctx, http.MethodPut, path, map[string]string{"compatibility": level}, nil)
	}
	if registry.CodeOf(err) == registry.InvalidLevel {
		return cli.UsageError(err)
	}
	if err != nil {
		return err
	}

	return o.printResult(map[string]any{"subject": subject, "compatibility": level},
		"the compatibility level of %s is %s", describeScope(subject), level)
}

func describeScope(subject string) string {
	if subject == "" {
		return "the registry"
	}
	return fmt.Sprintf("subject %q", subject)
}
