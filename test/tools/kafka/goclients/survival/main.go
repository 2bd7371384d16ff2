package main

import (
	"bufio"
	"errors"
	"fmt"
	"log"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	partitions = 3
	inputTopic = "input"
	sendGap    = 3 * time.Millisecond
	errorPause = 100 * time.Millisecond
)

// retriableError marks an error after which the application must repeat the call.
type retriableError struct{ error }

type producer interface {
	begin() error
	// send queues a record, and later calls done with the result.
	send(number int, done func(error))
	sendOffset(offset int64) error
	commit() error
	abort() error
}

type library struct {
	module string
	// newProducer returns a transactional producer, or an idempotent one if timeout is 0.
	newProducer   func(seeds []string, name string, timeout time.Duration) (producer, error)
	startConsumer func(seeds []string, name, rack string) error
	// startShareConsumer is nil if the library has no share consumer.
	startShareConsumer func(seeds []string, name string) error
}

var libraries = map[string]library{
	"franz-go": {"github.com/twmb/franz-go", newFranzProducer, startFranzConsumer, startFranzShareConsumer},
	"sarama":   {"github.com/IBM/sarama", newSaramaProducer, startSaramaConsumer, nil},
}

type driver struct {
	library
	seeds     []string
	producers sync.Map
}

func main() {
	if len(os.Args) != 3 || libraries[os.Args[1]].module == "" {
		log.Fatal("usage: survival franz-go|sarama SEEDS")
	}

	d := &driver{library: libraries[os.Args[1]], seeds: strings.Split(os.Args[2], ",")}
	if build, ok := debug.ReadBuildInfo(); ok {
		for _, module := range build.Deps {
			if module.Path == d.module {
				report("-", "version", strings.TrimPrefix(module.Version, "v"))
			}
		}
	}

	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		words := strings.Fields(lines.Text())
		go d.respond(words[0], words[1], words[2:])
	}
	if err := lines.Err(); err != nil {
		log.Fatal(err)
	}
}

func report(name, kind string, text any) {
	fmt.Println(name, kind, strings.ReplaceAll(fmt.Sprint(text), "\n", " "))
}

func (d *driver) respond(name, command string, args []string) {
	err := d.execute(name, command, args)
	switch {
	case err == nil:
		report(name, "ok", "")
	case errors.As(err, new(retriableError)):
		report(name, "retriable", err)
	default:
		report(name, "error", err)
	}
}

func (d *driver) execute(name, command string, args []string) error {
	if command == "consumer" {
		return d.startConsumer(d.seeds, name, strings.Join(args, ""))
	}
	if command == "share-consumer" && d.startShareConsumer != nil {
		return d.startShareConsumer(d.seeds, name)
	}

	numbers := make([]int, max(1, len(args))) // A missing argument is 0.
	for i, arg := range args {
		number, err := strconv.Atoi(arg)
		if err != nil {
			return err
		}
		numbers[i] = number
	}

	if command == "producer" {
		p, err := d.newProducer(d.seeds, name, time.Duration(numbers[0])*time.Millisecond)
		if err == nil {
			d.producers.Store(name, p)
		}
		return err
	}

	stored, ok := d.producers.Load(name)
	if !ok {
		return fmt.Errorf("producer %s has not been started", name)
	}

	switch p := stored.(producer); command {
	case "begin":
		return p.begin()
	case "send":
		return sendAll(p, name, numbers)
	case "offset":
		return p.sendOffset(int64(numbers[0]))
	case "commit":
		return p.commit()
	case "abort":
		return p.abort()
	default:
		return fmt.Errorf("unknown command %q", command)
	}
}

// sendAll waits for the results of all records, and returns the first error.
func sendAll(p producer, name string, numbers []int) error {
	results := make(chan error, len(numbers))
	for _, number := range numbers {
		p.send(number, func(err error) {
			if err == nil {
				report(name, "record", number)
			}
			results <- err
		})
		time.Sleep(sendGap)
	}

	var first error
	for range numbers {
		err := <-results
		if first == nil {
			first = err
		}
	}
	return first
}
