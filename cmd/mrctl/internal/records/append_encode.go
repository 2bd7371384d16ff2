package records

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"

	"github.com/spf13/pflag"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/registryclient"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/decoding"
	"github.com/multiraftd/multiraftd/registry/formats/bounded"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// partEncoding holds the flags that encode the key or the value of each record.
type partEncoding struct {
	part       string // "key" or "value"
	enableFlag string
	flagPrefix string

	isEnabled   bool
	subject     string
	versionText string
	message     string

	version int
	encode  schema.Encoder // nil unless isEnabled
}

func (a *appendOptions) bindEncodingFlags(f *pflag.FlagSet) {
	a.valueEncoding = partEncoding{part: "value", enableFlag: "encode"}
	a.keyEncoding = partEncoding{part: "key", enableFlag: "encode-key", flagPrefix: "key-"}
	for _, e := range []*partEncoding{&a.valueEncoding, &a.keyEncoding} {
		with := "with --" + e.enableFlag + ", "
		f.BoolVar(&e.isEnabled, e.enableFlag, false,
			"read each "+e.part+" as JSON, and store it in the format of its schema in the schema registry")
		f.StringVar(&e.subject, e.flagPrefix+"subject", "", with+"use this `subject` instead of TOPIC-"+e.part)
		f.StringVar(&e.versionText, e.flagPrefix+"schema-version", "latest", with+"use this `version` of the subject")
		f.StringVar(&e.message, e.flagPrefix+"message", "",
			with+"write the Protobuf message with this `name` instead of the schema's first message")
	}

	registryclient.BindFlag(f, &a.registryURL)
}

func (a *appendOptions) validateEncodingFlags(f *pflag.FlagSet) error {
	switch {
	case f.Changed("registry") && !a.valueEncoding.isEnabled && !a.keyEncoding.isEnabled:
		return errors.New("--registry requires --encode or --encode-key")
	case a.keyEncoding.isEnabled && !a.keyFlagGiven && !f.Changed("key-separator"):
		return errors.New("--encode-key requires --key or --key-separator")
	}

	if a.valueEncoding.isEnabled {
		a.inputFormat = cmp.Or(a.inputFormat, inputFormatText)
	}
	return cmp.Or(a.valueEncoding.validate(f), a.keyEncoding.validate(f))
}

func (e *partEncoding) validate(f *pflag.FlagSet) error {
	for _, name := range []string{"subject", "schema-version", "message"} {
		if f.Changed(e.flagPrefix+name) && !e.isEnabled {
			return fmt.Errorf("--%s%s requires --%s", e.flagPrefix, name, e.enableFlag)
		}
	}

	if e.versionText == "latest" {
		e.version = registry.Latest
		return nil
	}

	var err error
	e.version, err = strconv.Atoi(e.versionText)
	if err != nil || e.version < 1 || e.version > math.MaxInt32 {
		return fmt.Errorf("--%sschema-version must be latest or a number of at least 1, not %q",
			e.flagPrefix, e.versionText)
	}
	return nil
}

// loadEncoders fetches the schemas once, so all records of one command have the same version.
func (a *appendOptions) loadEncoders(ctx context.Context) error {
	if !a.valueEncoding.isEnabled && !a.keyEncoding.isEnabled {
		return nil
	}

	schemas, err := registryclient.Open(ctx, a.Options, a.registryURL)
	if err != nil {
		return err
	}
	defer schemas.Close()

	for _, e := range []*partEncoding{&a.valueEncoding, &a.keyEncoding} {
		if !e.isEnabled {
			continue
		}

		subject := cmp.Or(e.subject, a.topic+"-"+e.part)
		e.encode, err = schemas.NewEncoder(ctx, subject, e.version, e.message)
		if registry.CodeOf(err) == registry.SubjectNotFound {
			return fmt.Errorf("cannot encode %ss: %w; register a schema, or pass --%ssubject",
				e.part, err, e.flagPrefix)
		}
		if err != nil {
			return fmt.Errorf("cannot encode %ss with subject %q: %w", e.part, subject, err)
		}
	}

	if a.keyFlagGiven && a.keyEncoding.isEnabled {
		if _, err := a.keyEncoding.encode([]byte(a.key)); err != nil {
			return cli.UsageError(fmt.Errorf("cannot encode --key: %w", err))
		}
	}
	return nil
}

// findSchemas sets a.partsWithSchema.
func (a *appendOptions) findSchemas(ctx context.Context, c *client.Client) {
	isUnchecked := a.inputFormat == inputFormatBytes || a.inputFormat == inputFormatJSON && a.AsGiven
	if !isUnchecked {
		a.partsWithSchema = findPartsWithSchema(ctx, c, a.topic, a.Stderr)
	}
}

// findPartsWithSchema returns those of "value" and "key" for which the topic has a subject. It uses
// gRPC, because a producer may be unable to reach the registry's port. A failure must not stop the
// records.
func findPartsWithSchema(ctx context.Context, c *client.Client, topic string, stderr io.Writer) (parts []string) {
	found, err := c.DescribeRegistry(ctx, topic)
	if err != nil {
		fmt.Fprintf(stderr, "mrctl: warning: cannot check whether the topic has a schema: %v\n", err)
	}

	if found.GetHasValueSchema() {
		parts = append(parts, "value")
	}
	if found.GetHasKeySchema() {
		parts = append(parts, "key")
	}
	return parts
}

// partWithoutSchemaID returns the first of partsWithSchema that lacks a schema ID in r, or "".
func partWithoutSchemaID(topic string, partsWithSchema []string, r *client.Record) string {
	for _, part := range partsWithSchema {
		if slices.Contains(decoding.PlainParts(topic, r.Key, r.Value, r.Headers), part) {
			return part
		}
	}
	return ""
}

const storeAnywayHint = "to store such records anyway, add --" + cli.AsGivenFlag

// checkSchemaIDs rejects a key or value that lacks the ID of its schema.
func (a *appendOptions) checkSchemaIDs(r *client.Record) error {
	part := partWithoutSchemaID(a.topic, a.partsWithSchema, r)
	if part == "" {
		return nil
	}

	warning := decoding.PlainTextWarning(a.topic, part)
	if a.inputFormat == inputFormatJSON {
		return fmt.Errorf("%s; %s", warning, storeAnywayHint)
	}

	flag := a.valueEncoding.enableFlag
	if part == a.keyEncoding.part {
		flag = a.keyEncoding.enableFlag
	}
	return fmt.Errorf("%s; use --%s, %s", warning, flag, storeUnchangedHint)
}

func (a *appendOptions) newRecordReader(stdin io.Reader, recordBytesMax int) *stdinRecordReader {
	// JSON is usually larger than the record, whose size the producer checks.
	switch {
	case a.valueEncoding.isEnabled:
		recordBytesMax = max(recordBytesMax, bounded.RecordBytesMax)
	case a.inputFormat == inputFormatJSON:
		recordBytesMax = jsonLineBytesMax
	}
	return newStdinRecordReader(stdin, recordBytesMax, a.inputFormat)
}

// inputRecord is a record from stdin with its partition, which may be client.AnyPartition.
type inputRecord struct {
	client.Record
	partition int
}

// nextRecord returns the record of the next line, or io.EOF. The record is valid until the next
// call.
func (a *appendOptions) nextRecord(in *stdinRecordReader) (inputRecord, error) {
	if in.lineNumber == 0 && a.keySeparator != "" && !a.AsGiven {
		if err := in.awaitKeySeparator(a.keySeparator); err != nil {
			return inputRecord{}, err
		}
	}

	isJSON := a.inputFormat == inputFormatJSON
	for {
		line, err := in.next()
		if errors.Is(err, errRecordSizeLimit) && !a.valueEncoding.isEnabled && !isJSON {
			err = addSizeLimitHint(err, a.topic)
		}
		if err != nil {
			return inputRecord{}, fmt.Errorf("reading stdin: %w", err)
		}

		if in.lineNumber == 1 && a.inputFormat == "" && isPrintedRecord(line) {
			fmt.Fprintln(a.Stderr, printedRecordWarning)
		}

		record := inputRecord{a.recordFromLine(line), a.partition}
		if (isJSON || a.valueEncoding.isEnabled) && record.Value != nil && len(bytes.Trim(line, " \t\r")) == 0 {
			continue
		}

		if isJSON {
			record, err = a.recordFromJSON(line)
		} else {
			err = a.encode(&record.Record)
		}
		if err == nil {
			err = a.checkSchemaIDs(&record.Record)
		}
		if err != nil {
			return inputRecord{}, fmt.Errorf("line %d: %w", in.lineNumber, err)
		}

		if record.Key == nil {
			a.firstKeylessLineNumber.CompareAndSwap(0, int64(in.lineNumber))
		}
		return record, nil
	}
}

func addSizeLimitHint(err error, topic string) error {
	return fmt.Errorf("%w; to raise the limit, run %s", err,
		usertext.Command("mrctl topic alter %s --config max.message.bytes=SIZE", topic))
}

// encode applies --encode and --encode-key.
func (a *appendOptions) encode(r *client.Record) error {
	// "mrctl consume" prints a missing key as an empty one, which is not JSON.
	if a.keyEncoding.isEnabled && len(r.Key) == 0 {
		r.Key = nil
	}
	return cmp.Or(a.keyEncoding.apply(&r.Key), a.valueEncoding.apply(&r.Value))
}

func (a *appendOptions) recordFromLine(line []byte) client.Record {
	r := client.Record{Value: line, Headers: a.headers}
	if a.keyFlagGiven {
		r.Key = []byte(a.key)
	} else if a.keySeparator != "" {
		if key, value, ok := bytes.Cut(line, []byte(a.keySeparator)); ok {
			r.Key = key
			r.Value = value
		}
	}

	if a.emptyValueIsTombstone && r.Key != nil && len(r.Value) == 0 {
		r.Value = nil
	}
	return r
}

// apply replaces JSON with its encoded form. A missing key and a tombstone stay null.
func (e *partEncoding) apply(data *[]byte) (err error) {
	if e.encode == nil || *data == nil {
		return nil
	}

	text := *data
	*data, err = e.encode(text)
	switch trimmed := string(bytes.TrimSpace(text)); {
	case err == nil:
		return nil
	case trimmed == "":
		return fmt.Errorf("cannot encode an empty %s; to store an empty value as null, pass --tombstone", e.part)
	case trimmed == "{" || trimmed == "[":
		return fmt.Errorf("cannot encode the %s: %w; put each record on one line, for example with jq -c", e.part, err)
	}
	return fmt.Errorf("cannot encode the %s: %w", e.part, err)
}
