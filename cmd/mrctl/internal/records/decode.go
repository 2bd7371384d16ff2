package records

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/recordtext"
	"github.com/multiraftd/multiraftd/registry/decoding"
	"github.com/multiraftd/multiraftd/registry/schema"
)

const (
	cachedSchemasMax  = 256
	decodeWarningsMax = 10
	lookupRetryPause  = 500 * time.Millisecond
)

// decodingPrinter prints records for "mrctl consume --decode".
type decodingPrinter struct {
	decoder    *decoding.Decoder
	registry   *lazyRegistry
	topic      string
	format     string // the value of --print
	printPlain recordPrintFunc
	stderr     io.Writer
	warnings   int
	// undecoded counts the keys and values that were printed as bytes although they name a schema.
	undecoded int64
}

func (p *decodingPrinter) print(ctx context.Context, out *bufio.Writer, partition uint32, r *client.Record) error {
	shown := *r
	var keyJSON, valueJSON []byte
	for _, field := range []struct {
		name       string
		data, json *[]byte
		framed     *decoding.Framed
	}{
		{"key", &shown.Key, &keyJSON, decoding.KeyOf(p.topic, r.Key, r.Headers)},
		{"value", &shown.Value, &valueJSON, decoding.ValueOf(p.topic, r.Value, r.Headers)},
	} {
		if p.format != "json" && !strings.Contains(p.format, field.name) {
			continue
		}

		if field.framed == nil && *field.data != nil && p.expectsSchema(ctx, field.name) {
			p.warn(fmt.Errorf("partition %d, offset %d: %s", partition, r.Offset,
				decoding.PlainTextWarning(p.topic, field.name)))
		}

		decoded, err := p.decoder.Decode(ctx, field.framed)
		switch {
		case err != nil && ctx.Err() != nil:
			return ctx.Err()
		case decoding.MayHideValue(err):
			// Ending the command keeps a consumer group from committing the record.
			return fmt.Errorf("partition %d, offset %d: %w; to print the bytes, omit --decode",
				partition, r.Offset, err)
		case err != nil && field.name == "key" && !p.expectsSchema(ctx, field.name):
			// A binary key, such as a 64-bit number, can look as if it had a schema ID.
		case err != nil:
			p.undecoded++
			p.warn(fmt.Errorf("partition %d, offset %d: the %s is printed as bytes: %w",
				partition, r.Offset, field.name, err))
		case decoded != nil && p.format == "json":
			*field.json = decoded
		case decoded != nil:
			*field.data = decoded
		}

		if decoded == nil {
			continue
		}
		if doubt := p.decoder.Doubt(field.framed); doubt != "" {
			p.warn(fmt.Errorf("partition %d, offset %d: the %s is %s", partition, r.Offset, field.name, doubt))
		}
	}

	if p.format == "json" {
		return recordtext.WriteDecodedJSON(out, partition, r, keyJSON, valueJSON)
	}
	return p.printPlain(out, partition, &shown)
}

// checkDecoded returns an error if the output has bytes where the user expects JSON.
func (p *decodingPrinter) checkDecoded() error {
	if p.undecoded == 0 {
		return nil
	}
	return fmt.Errorf("cannot decode %d of the keys and values, which were printed as bytes", p.undecoded)
}

// expectsSchema reports whether the topic has a subject for the part, which is "key" or "value".
func (p *decodingPrinter) expectsSchema(ctx context.Context, part string) bool {
	exists, err := p.registry.hasSubject(ctx, p.topic+"-"+part)
	if err != nil && ctx.Err() == nil {
		p.warn(fmt.Errorf("cannot check whether the topic's %ss have a schema: %w", part, err))
	}
	return exists
}

func (p *decodingPrinter) warn(err error) {
	p.warnings++
	if p.warnings <= decodeWarningsMax {
		fmt.Fprintf(p.stderr, "mrctl: %v\n", err)
	}
	if p.warnings == decodeWarningsMax {
		fmt.Fprintln(p.stderr, "mrctl: further decoding errors are not reported")
	}
}

// withRetries repeats a lookup while the registry is unavailable, for up to timeout.
func withRetries(lookup decoding.Lookup, timeout time.Duration) decoding.Lookup {
	return func(ctx context.Context, ref decoding.SchemaRef) (schema.Parsed, error) {
		deadline := time.Now().Add(timeout)
		for {
			parsed, err := lookup(ctx, ref)
			_, isTemporary := errors.AsType[decoding.TemporaryError](err)
			if !isTemporary || cli.ExitCode(err) == cli.ExitAccessDenied || time.Now().After(deadline) {
				return parsed, err
			}

			select {
			case <-time.After(lookupRetryPause):
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
	}
}
