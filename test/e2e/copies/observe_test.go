package copies

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/multiraftd/multiraftd/client"
)

// facts maps the description of something that a client can observe to its value.
type facts map[string]string

func (f facts) add(value any, format string, args ...any) {
	f[fmt.Sprintf(format, args...)] = fmt.Sprint(value)
}

type partitionID struct {
	topic string
	index uint32
}

func (p partitionID) String() string { return fmt.Sprintf("%s/%d", p.topic, p.index) }

type partitionView struct {
	start, end int64
	offsets    []int64 // of the committed records
	placement  string
}

// nextRecord returns the offset of the first record at or after an offset, or else the partition's end.
func (p partitionView) nextRecord(offset int64) int64 {
	if i, _ := slices.BinarySearch(p.offsets, offset); i < len(p.offsets) {
		return p.offsets[i]
	}
	return p.end
}

// view is what clients observe of the copied topics in one cluster. It uses the topics' names in the
// source, so that two views can be compared.
type view struct {
	records, times, settings, schemas facts

	partitions map[partitionID]partitionView
	schemaIDs  map[int]bool // the IDs in the records
	commits    map[groupPartition]commit
	jobs       map[jobID]job
	queue      facts
	access     map[readAttempt]permission
	inventory  inventory
}

// observer reads a view, and changes nothing that a view shows.
type observer struct {
	*cluster
	*view
	topics    []topicPlan
	localName func(topic string) string
	seconds   []time.Time
}

func (o *observer) observe() *view {
	o.view = &view{
		records: facts{}, times: facts{}, settings: facts{}, schemas: facts{}, queue: facts{},
		partitions: map[partitionID]partitionView{}, schemaIDs: map[int]bool{},
		commits: map[groupPartition]commit{}, jobs: map[jobID]job{},
	}

	for _, topic := range o.topics {
		o.observeTopic(topic.name)
		o.observeSubject(topic.name)
	}
	for id := range o.schemaIDs {
		o.schemas.add(o.schemaWithReferences(o.registry.SchemaByID(o.ctx, id)), "the schema that decodes ID %d", id)
	}

	o.observeConsumers()
	o.observeQueue()
	o.access = o.observeAccess()
	o.inventory = o.takeInventory()
	return o.view
}

func (o *observer) observeTopic(topic string) {
	desc := o.describe(o.localName(topic))
	o.settings.add(len(desc.GetPartitions()), "the partition count of %s", topic)
	o.settings.add(desc.GetCompacting(), "compaction of %s", topic)

	configs, err := kadm.NewClient(o.kafka).DescribeTopicConfigs(o.ctx, o.localName(topic))
	o.must(err)
	o.must(configs[0].Err)
	for _, config := range configs[0].Configs {
		o.settings.add(config.MaybeValue(), "%s of %s", config.Key, topic)
	}

	for _, p := range desc.GetPartitions() {
		id := partitionID{topic, p.GetPartition()}
		o.records.add(p.GetLogStart(), "the log start of %v", id)
		o.partitions[id] = partitionView{
			start:     p.GetLogStart(),
			end:       p.GetHighWatermark(),
			offsets:   o.observeRecords(id),
			placement: fmt.Sprintf("Raft group %d on nodes %v", p.GetGroupId(), p.GetReplicas()),
		}

		for _, second := range o.seconds {
			o.times.add(o.firstOffsetSince(id, second), "the first record of %v since %s", id, clockTime(second))
		}
	}
}

func clockTime(t time.Time) string { return t.UTC().Format(time.TimeOnly) }

func (o *observer) observeRecords(id partitionID) (offsets []int64) {
	reader, err := o.NewReader(o.ctx, o.localName(id.topic), client.ReadConfig{Partition: id.index})
	o.must(err)
	defer reader.Close()

	for r, err := range reader.All(o.ctx) {
		o.must(err)
		offsets = append(offsets, r.Offset)
		o.records.add(fmt.Sprintf("%q=%q (null: %t), headers %q, timestamp %d",
			r.Key, r.Value, r.Value == nil, r.Headers, r.TimestampMillis), "record %d of %v", r.Offset, id)

		if len(r.Value) > 5 && r.Value[0] == 0 {
			o.schemaIDs[int(binary.BigEndian.Uint32(r.Value[1:]))] = true
		}
	}
	return offsets
}

func (o *observer) firstOffsetSince(id partitionID, since time.Time) string {
	reader, err := o.NewReader(o.ctx, o.localName(id.topic),
		client.ReadConfig{Partition: id.index, From: client.Time(since)})
	o.must(err)
	defer reader.Close()

	r, err := reader.Next(o.ctx)
	if errors.Is(err, io.EOF) {
		return "none"
	}
	o.must(err)
	return fmt.Sprint(r.Offset)
}

func isNotFound(err error) bool {
	response, ok := errors.AsType[*sr.ResponseError](err)
	return ok && response.StatusCode == http.StatusNotFound
}

// schemaWithReferences returns all the text that determines how a consumer decodes a value.
func (o *observer) schemaWithReferences(schema sr.Schema, err error) string {
	if isNotFound(err) {
		return "not found"
	}
	o.must(err)

	text := fmt.Sprint(schema.Type, " ", schema.Schema)
	for _, ref := range schema.References {
		version, err := o.registry.SchemaByVersion(o.ctx, ref.Subject, ref.Version)
		text += fmt.Sprintf(" with %s = %s", ref.Name, o.schemaWithReferences(version.Schema, err))
	}
	return text
}

// observeSubject records what a producer of the topic finds in the registry.
func (o *observer) observeSubject(topic string) {
	subject := o.localName(topic) + "-value"
	versions, err := o.registry.Schemas(o.ctx, subject)
	if isNotFound(err) {
		return
	}
	o.must(err)

	for _, v := range versions {
		o.schemas.add(v.ID, "the ID of version %d of the subject of %s", v.Version, topic)
	}

	level := o.registry.Compatibility(sr.WithParams(o.ctx, sr.DefaultToGlobal), subject)[0]
	o.must(level.Err)
	o.schemas.add(level.Level, "the compatibility level of the subject of %s", topic)
}
