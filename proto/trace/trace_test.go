package trace

import (
	"errors"
	"strings"
	"testing"
	"time"
)

const exampleTraceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"

func TestParseTraceparent(t *testing.T) {
	for in, want := range map[string]Decision{
		exampleTraceparent: Sampled,
		strings.TrimSuffix(exampleTraceparent, "01") + "03": Sampled, // an unknown flag
		strings.TrimSuffix(exampleTraceparent, "01") + "00": Dropped,
		"cc" + exampleTraceparent[2:]:                       Sampled,
		"cc" + exampleTraceparent[2:] + "-more":             Sampled,
		"cc" + exampleTraceparent[2:] + "more":              Undecided,
		// Version 00 allows no extra fields.
		exampleTraceparent + "-more":        Undecided,
		"ff" + exampleTraceparent[2:]:       Undecided,
		strings.ToUpper(exampleTraceparent): Undecided,
		"":                                  Undecided,
		exampleTraceparent[:54]:             Undecided,
		"00-00000000000000000000000000000000-b7ad6b7169203331-01": Undecided,
		"00-0af7651916cd43dd8448eb211c80319c-0000000000000000-01": Undecided,
		"00-0af7651916cd43dd8448eb211c80319c.b7ad6b7169203331-01": Undecided,
		"00-0af7651916cd43dd8448eb211c80319c-b7ad6b716920333g-01": Undecided,
	} {
		c, got := Parse(in)
		if got != want || c.Valid() != (want == Sampled) {
			t.Errorf("Parse(%q) = %v, %v, want decision %v, with a valid context exactly if sampled", in, c, got, want)
		}
	}

	c, _ := Parse(exampleTraceparent)
	if c.Traceparent() != exampleTraceparent || c.ID() != "0af7651916cd43dd8448eb211c80319c" {
		t.Errorf("Parse(%q) has Traceparent() %q and ID() %q, want the input and its trace ID",
			exampleTraceparent, c.Traceparent(), c.ID())
	}
}

func FuzzParse(f *testing.F) {
	f.Add(exampleTraceparent)
	f.Add("cc" + exampleTraceparent[2:] + "-more")
	f.Fuzz(func(t *testing.T, in string) {
		c, d := Parse(in)
		if (d == Sampled) != c.Valid() {
			t.Fatalf("Parse(%q) = %v, %v, want a valid context exactly if sampled", in, c, d)
		}
		if again, _ := Parse(c.Traceparent()); again != c {
			t.Fatalf("input %q: Parse(Traceparent()) = %v, want %v", in, again, c)
		}
	})
}

type recordingSink struct{ spans []*Span }

func (k *recordingSink) Ended(s *Span) { k.spans = append(k.spans, s) }

func TestSpanEndsOnceAndLimitsAttributes(t *testing.T) {
	var k recordingSink
	s := New("s", Context{TraceID: [16]byte{1}, SpanID: [8]byte{2}}, [8]byte{3}, time.Time{}, &k)
	for range 2 * linksMax {
		s.Set(Number("n", 1), Text("t", "x"))
		s.Link(s.At(), Context{})
	}

	s.Fail(nil)
	s.Fail(errors.New("broken"))
	s.End()
	s.Set(Number("late", 1)).Link(Context{TraceID: [16]byte{9}, SpanID: [8]byte{9}})
	s.Fail(errors.New("late"))
	s.End()

	if len(k.spans) != 1 || len(s.Attrs) != attrsMax || len(s.Links) != linksMax || s.Failure != "broken" {
		t.Errorf(
			"the span ended %d times with %d attributes, %d links and failure %q, want once with %d, "+
				"%d and \"broken\"", len(k.spans), len(s.Attrs), len(s.Links), s.Failure, attrsMax, linksMax)
	}
}

func TestNilSpanDoesNotAllocate(t *testing.T) {
	var s *Span
	err := errors.New("broken")
	if per := testing.AllocsPerRun(100, func() {
		s.As(Server).Set(Text("t", "x"), Number("n", 1)).Link(s.At(), s.Above())
		s.Fail(err)
		s.End()
	}); per != 0 {
		t.Errorf("calls on a nil Span made %v allocations, want 0", per)
	}
}
