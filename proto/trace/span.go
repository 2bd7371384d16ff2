package trace

import "time"

// Limits per span. Further attributes and links are dropped.
const (
	attrsMax = 32
	linksMax = 128
)

// Kind is OpenTelemetry's span kind.
type Kind uint8

// The span kinds, in the same order as in OpenTelemetry.
const (
	Internal Kind = iota
	Server
	Client
	Producer
	Consumer
)

// Attr is a span attribute with a string or integer value.
type Attr struct {
	Key    string
	Text   string
	Number int64
	IsText bool
}

// Text returns a string attribute.
func Text(key, value string) Attr { return Attr{Key: key, Text: value, IsText: true} }

// Number returns an integer attribute.
func Number[N ~int | ~int64 | ~uint64 | ~uint32](key string, value N) Attr {
	return Attr{Key: key, Number: int64(value)}
}

// Sink receives finished spans. Its Ended method must store the span without blocking, and set the
// span's end time if it has none.
type Sink interface{ Ended(*Span) }

// Span is one operation of a sampled trace. It is owned by one goroutine at a time and is immutable
// after End. The methods of a nil *Span do nothing.
type Span struct {
	Name    string
	Kind    Kind
	Context Context
	Parent  [8]byte   // ID of the parent span; zero for a root span
	Began   time.Time // start time
	Over    time.Time // end time; zero until the span has ended
	Attrs   []Attr
	Links   []Context
	Failure string // error message; empty on success

	sink  Sink
	ended bool
}

// New returns a started span. The span's End method passes the span to sink.
func New(name string, spanContext Context, parent [8]byte, start time.Time, sink Sink) *Span {
	return &Span{Name: name, Context: spanContext, Parent: parent, Began: start, sink: sink}
}

// At returns the span's context, which child spans and links refer to.
func (s *Span) At() Context {
	if s == nil {
		return Context{}
	}
	return s.Context
}

// As sets the span kind and returns s.
func (s *Span) As(k Kind) *Span {
	if s != nil {
		s.Kind = k
	}
	return s
}

// Set adds attributes and returns s.
func (s *Span) Set(attrs ...Attr) *Span {
	if s != nil && !s.ended {
		s.Attrs = append(s.Attrs, attrs[:min(len(attrs), attrsMax-len(s.Attrs))]...)
	}
	return s
}

// Link adds links to related spans, which may be in other traces.
func (s *Span) Link(to ...Context) {
	if s == nil || s.ended {
		return
	}
	for _, c := range to {
		if c.Valid() && len(s.Links) < linksMax {
			s.Links = append(s.Links, c)
		}
	}
}

// Fail records err as the reason why the operation failed. A nil error is ignored.
func (s *Span) Fail(err error) {
	if s != nil && !s.ended && err != nil {
		s.Failure = err.Error()
	}
}

// Since sets the start time, for an operation that began before its span was created. It returns s.
func (s *Span) Since(start time.Time) *Span {
	if s != nil && !s.ended {
		s.Began = start
	}
	return s
}

// EndAt is like End, but with an explicit end time. If that time is before the span's start, the
// start time is used.
func (s *Span) EndAt(end time.Time) {
	if s == nil || s.ended {
		return
	}
	s.Over = end
	if end.Before(s.Began) {
		s.Over = s.Began
	}
	s.End()
}

// End ends the span and passes it to the sink. Later calls to End, Set, Link or Fail do nothing.
func (s *Span) End() {
	if s == nil || s.ended {
		return
	}
	s.ended = true
	if s.sink != nil {
		s.sink.Ended(s)
	}
}

// Carried is a trace context that travels to another node with a Raft message. Besides the context,
// it has these fields:
//
//   - Index is the log index of the traced Raft entry. It is 0 if the trace follows the message
//     itself.
//   - Sending is a span that measures the message's time in the send queue. The span ends when the
//     message is written to the connection or dropped.
type Carried struct {
	Index   uint64
	Context Context
	Sending *Span
}

// Above returns the context of the span's parent.
func (s *Span) Above() Context {
	if s == nil {
		return Context{}
	}
	return Context{TraceID: s.Context.TraceID, SpanID: s.Parent}
}
