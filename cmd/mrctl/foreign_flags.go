package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// kafkaToolFlagHints maps flags of the Kafka and Redpanda tools to hints on what to use in mrctl.
// In each entry, flag is the equivalent mrctl flag, and the hint is shown only for commands that
// have it. If flag is empty, the hint is shown for every command.
var kafkaToolFlagHints = map[string]struct{ flag, hint string }{
	"bootstrap-server":   {"addr", "use --addr"},
	"broker-list":        {"addr", "use --addr"},
	"brokers":            {"addr", "use --addr"},
	"topic":              {"", "pass the topic name as a positional argument"},
	"replica-assignment": {"", "use mrctl partition move"},
	"from-beginning":     {"from", "use --from earliest"},
	"offset":             {"from", "use --from"},
	"max-messages":       {"max", "use --max"},
	"retries":            {"attempts", "use --attempts"},
	"num":                {"max", "use --max"},
	"topic-config":       {"config", "use --config"},
	"add-config":         {"config", "use --config"},
	"delete-config":      {"reset-config", "use --reset-config"},
}

// addKafkaToolFlagHint adds a hint to an unknown-flag error if the flag is in kafkaToolFlagHints.
func addKafkaToolFlagHint(cmd *cobra.Command, err error) error {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return err
	}

	if unknown.GetSpecifiedName() == "topic" && strings.HasPrefix(cmd.CommandPath(), "mrctl queue ") {
		return errorWithHint{fmt.Errorf("%w; to change a queue's topics, use mrctl queue alter --add-topic", err)}
	}

	if cmd.CommandPath() == "mrctl queue work" && cmd.Flags().NArg() > 1 {
		return errorWithHint{fmt.Errorf("%w; put -- before the command that processes the jobs", err)}
	}

	equivalent, known := kafkaToolFlagHints[unknown.GetSpecifiedName()]
	if !known || equivalent.flag != "" && cmd.Flags().Lookup(equivalent.flag) == nil {
		return err
	}
	return errorWithHint{fmt.Errorf("%w; %s", err, equivalent.hint)}
}

// errorWithHint is an error that already includes a hint. It has no Unwrap method, so that
// cliutil.ExplainFlagError does not add a second hint.
type errorWithHint struct{ err error }

func (t errorWithHint) Error() string { return t.err.Error() }
