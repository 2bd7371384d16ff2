package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// foreignFlags are what the tools of Kafka and Redpanda call what is here another flag, or an argument.
var foreignFlags = map[string]struct{ flag, say string }{
	"bootstrap-server":   {"addr", "use --addr"},
	"broker-list":        {"addr", "use --addr"},
	"brokers":            {"addr", "use --addr"},
	"topic":              {"", "pass the topic name as a positional argument"},
	"replica-assignment": {"", "use mrctl partition move"},
	"from-beginning":     {"from", "use --from earliest"},
	"offset":             {"from", "use --from"},
	"max-messages":       {"max", "use --max"},
	"num":                {"max", "use --max"},
	"config":             {"retention", "use --retention or --retention-bytes to set retention; to change other topic settings, use Kafka's admin tools"},
	"topic-config":       {"retention", "use --retention or --retention-bytes to set retention; to change other topic settings, use Kafka's admin tools"},
}

// foreign adds to the complaint about an unknown flag what it is called here, if it is one of another system's.
func foreign(cmd *cobra.Command, err error) error {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return err
	}
	here, known := foreignFlags[unknown.GetSpecifiedName()]
	if !known || here.flag != "" && cmd.Flags().Lookup(here.flag) == nil {
		return err
	}
	return told{fmt.Errorf("%w; %s", err, here.say)}
}

// told is an error that needs no more words. It hides what it wraps from those who would add some.
type told struct{ said error }

func (t told) Error() string { return t.said.Error() }
