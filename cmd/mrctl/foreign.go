package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// foreignFlags are what the tools of Kafka and Redpanda call what is here another flag, or an argument.
var foreignFlags = map[string]struct{ flag, say string }{
	"bootstrap-server":   {"addr", "--addr"},
	"broker-list":        {"addr", "--addr"},
	"brokers":            {"addr", "--addr"},
	"topic":              {"", "the topic name as an argument"},
	"replica-assignment": {"", "mrctl partition move"},
	"from-beginning":     {"from", "--from earliest"},
	"offset":             {"from", "--from"},
	"max-messages":       {"max", "--max"},
	"num":                {"max", "--max"},
	"config":             {"retention", "--retention or --retention-bytes; to change other topic settings, use Kafka's admin tools"},
	"topic-config":       {"retention", "--retention or --retention-bytes; to change other topic settings, use Kafka's admin tools"},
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
	return told{fmt.Errorf("%w; use %s", err, here.say)}
}

// told is an error that needs no more words. It hides what it wraps from those who would add some.
type told struct{ said error }

func (t told) Error() string { return t.said.Error() }
