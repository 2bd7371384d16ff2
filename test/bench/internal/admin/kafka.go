package admin

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const timeoutMillis = harness.RequestTimeoutMillis

// These are the key types of FindCoordinator.
const groupKey, transactionKey int8 = 0, 1

// addressedRequest goes to one broker, without the client's retries and lookups.
type addressedRequest struct {
	broker  *kgo.Broker
	request kmsg.Request
}

// requestBuilder builds the requests of one operation. It is not timed.
type requestBuilder func(context.Context) ([]addressedRequest, error)

// kafkaOp returns an operation that sends requests concurrently. Their responses must have no error
// code other than the tolerated ones, and together at least want values of the type Item.
func kafkaOp[Item any](want int, build requestBuilder, tolerated ...*kerr.Error) operation {
	return inspectedKafkaOp(want, build, func([]Item) error { return nil }, tolerated...)
}

// inspectedKafkaOp is like kafkaOp, and also passes the items to inspect, in the order of the
// requests.
func inspectedKafkaOp[Item any](
	want int, build requestBuilder, inspect func([]Item) error, tolerated ...*kerr.Error,
) operation {
	var requests []addressedRequest
	var responses []kmsg.Response
	return operation{
		before: func(ctx context.Context) (err error) {
			requests, err = build(ctx)
			return err
		},
		run: func(ctx context.Context) (err error) {
			responses, err = sendAll(ctx, requests)
			return err
		},
		after: func(context.Context) error {
			items, err := checkResponses[Item](responses, want, tolerated...)
			if err != nil {
				return err
			}
			return inspect(items)
		},
	}
}

// ask sends requests as kafkaOp does, and returns the items.
func ask[Item any](ctx context.Context, want int, build requestBuilder) (items []Item, err error) {
	err = inspectedKafkaOp(want, build, func(got []Item) error {
		items = got
		return nil
	}).do(ctx)
	return items, err
}

// every returns an inspection that requires a condition of each item.
func every[Item any](condition string, holds func(Item) bool) func([]Item) error {
	return func(items []Item) error {
		for _, item := range items {
			if !holds(item) {
				return fmt.Errorf("the result has %+v, want %s", item, condition)
			}
		}
		return nil
	}
}

func sendAll(ctx context.Context, requests []addressedRequest) ([]kmsg.Response, error) {
	responses := make([]kmsg.Response, len(requests))
	var group errgroup.Group
	for i, r := range requests {
		group.Go(func() (err error) {
			responses[i], err = r.broker.Request(ctx, r.request)
			return err
		})
	}
	return responses, group.Wait()
}

// checkResponses looks for error codes at every depth, and collects the values of the type Item. It
// uses reflection, so that a case cannot omit one of a response's error codes.
func checkResponses[Item any](responses []kmsg.Response, want int, tolerated ...*kerr.Error) ([]Item, error) {
	itemType := reflect.TypeFor[Item]()
	var items []Item
	visit := func(v reflect.Value) error {
		if v.Type() == itemType {
			items = append(items, v.Interface().(Item))
		}
		return checkErrorCodes(v, tolerated)
	}

	for _, response := range responses {
		if err := visitStructs(reflect.ValueOf(response), visit); err != nil {
			return nil, err
		}
	}
	return items, checkCount(itemType.Name(), len(items), want)
}

func visitStructs(v reflect.Value, visit func(reflect.Value) error) error {
	switch {
	case v.Kind() == reflect.Pointer && !v.IsNil():
		return visitStructs(v.Elem(), visit)

	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct:
		for i := range v.Len() {
			if err := visitStructs(v.Index(i), visit); err != nil {
				return err
			}
		}

	case v.Kind() == reflect.Struct && v.Type() != reflect.TypeFor[kmsg.Tags]():
		if err := visit(v); err != nil {
			return err
		}
		for i := range v.NumField() {
			if err := visitStructs(v.Field(i), visit); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkErrorCodes(v reflect.Value, tolerated []*kerr.Error) error {
	for i := range v.NumField() {
		field := v.Field(i)
		if field.Kind() != reflect.Int16 || field.IsZero() || !strings.HasSuffix(v.Type().Field(i).Name, "ErrorCode") {
			continue
		}

		err := kerr.TypedErrorForCode(int16(field.Int()))
		if slices.Contains(tolerated, err) {
			continue
		}
		if message := v.FieldByName("ErrorMessage"); message.IsValid() && !message.IsNil() {
			return fmt.Errorf("%s: %w (%s)", v.Type().Name(), err, message.Elem())
		}
		return fmt.Errorf("%s: %w", v.Type().Name(), err)
	}
	return nil
}

// toEntry addresses a request to the entry node.
func (s *system) toEntry(request kmsg.Request) requestBuilder {
	return s.newToEntry(func() kmsg.Request { return request })
}

// newToEntry is like toEntry for a request that differs in each repetition.
func (s *system) newToEntry(build func() kmsg.Request) requestBuilder {
	return func(context.Context) ([]addressedRequest, error) {
		return []addressedRequest{{s.kafka.Broker(s.entryNode), build()}}, nil
	}
}

// toAll addresses a request to every broker. Each needs its own, because sending sets the version.
func (s *system) toAll(build func() kmsg.Request) requestBuilder {
	return func(context.Context) ([]addressedRequest, error) {
		return generate(len(s.Brokers), func(i int) addressedRequest {
			return addressedRequest{s.kafka.Broker(i + 1), build()}
		}), nil
	}
}

// topicPartitions names some partitions of a topic.
type topicPartitions struct {
	name       string
	id         [16]byte
	partitions []int32
}

func metadataRequest(topics []string) *kmsg.MetadataRequest {
	return &kmsg.MetadataRequest{Topics: convert(topics, func(topic string) kmsg.MetadataRequestTopic {
		return kmsg.MetadataRequestTopic{Topic: &topic}
	})}
}

func (s *system) describeTopics(ctx context.Context, topics ...string) ([]kmsg.MetadataResponseTopic, error) {
	return ask[kmsg.MetadataResponseTopic](ctx, len(topics), s.toEntry(metadataRequest(topics)))
}

// toLeaders builds one request for each leader of the topics' partitions.
func (s *system) toLeaders(topics []string, build func([]topicPartitions) kmsg.Request) requestBuilder {
	return func(ctx context.Context) ([]addressedRequest, error) {
		described, err := s.describeTopics(ctx, topics...)
		if err != nil {
			return nil, err
		}

		led := make(map[int32][]topicPartitions)
		for _, t := range described {
			for _, p := range t.Partitions {
				list := led[p.Leader]
				if len(list) == 0 || list[len(list)-1].name != *t.Topic {
					list = append(list, topicPartitions{name: *t.Topic, id: t.TopicID})
				}

				last := &list[len(list)-1]
				last.partitions = append(last.partitions, p.Partition)
				led[p.Leader] = list
			}
		}
		return addressByBroker(s.kafka, led, build), nil
	}
}

// firstOnly keeps the first of the requests.
func firstOnly(build requestBuilder) requestBuilder {
	return func(ctx context.Context) ([]addressedRequest, error) {
		requests, err := build(ctx)
		return requests[:min(1, len(requests))], err
	}
}

func addressByBroker[T any](client *kgo.Client, items map[int32][]T, build func([]T) kmsg.Request) []addressedRequest {
	return convert(slices.Sorted(maps.Keys(items)), func(broker int32) addressedRequest {
		return addressedRequest{client.Broker(int(broker)), build(items[broker])}
	})
}

// findCoordinators waits while Kafka creates the internal topic of its coordinators.
func (s *system) findCoordinators(
	ctx context.Context, keyType int8, keys ...string,
) (found []kmsg.FindCoordinatorResponseCoordinator, err error) {
	request := &kmsg.FindCoordinatorRequest{CoordinatorType: keyType, CoordinatorKeys: keys}
	err = eventually(func(ctx context.Context) (err error) {
		found, err = ask[kmsg.FindCoordinatorResponseCoordinator](ctx, len(keys), s.toEntry(request))
		return err
	})(ctx)
	return found, err
}

// toCoordinators builds one request for each broker that coordinates some of the keys.
func (s *system) toCoordinators(keyType int8, keys []string, build func([]string) kmsg.Request) requestBuilder {
	return func(ctx context.Context) ([]addressedRequest, error) {
		found, err := s.findCoordinators(ctx, keyType, keys...)
		if err != nil {
			return nil, err
		}

		keysByBroker := make(map[int32][]string)
		for _, c := range found {
			keysByBroker[c.NodeID] = append(keysByBroker[c.NodeID], c.Key)
		}
		return addressByBroker(s.kafka, keysByBroker, build), nil
	}
}

// toCoordinator addresses a request to the coordinator of one key.
func (s *system) toCoordinator(keyType int8, key string, request kmsg.Request) requestBuilder {
	return s.toCoordinators(keyType, []string{key}, func([]string) kmsg.Request { return request })
}

// toCoordinatorOfEach builds one request per key. It spreads them over several connections, because
// a broker serves the requests of one connection in turn.
func (s *system) toCoordinatorOfEach(keyType int8, keys []string, build func(key string) kmsg.Request) requestBuilder {
	const clientCount = 16
	return func(ctx context.Context) ([]addressedRequest, error) {
		clients, err := s.clients(clientCount)
		if err != nil {
			return nil, err
		}

		found, err := s.findCoordinators(ctx, keyType, keys...)
		return generate(len(found), func(i int) addressedRequest {
			return addressedRequest{clients[i%clientCount].Broker(int(found[i].NodeID)), build(found[i].Key)}
		}), err
	}
}
