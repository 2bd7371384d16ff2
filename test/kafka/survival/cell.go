package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// The roles of a client. test/kafka/survival/README.md describes them.
const (
	roleIdempotent = "idempotent"
	roleBusy       = "transactions"
	roleOpen       = "open-transaction"
	roleGroup      = "group"
	roleRack       = "rack"
	roleShare      = "share"
)

var (
	roles              = []string{roleIdempotent, roleBusy, roleOpen, roleGroup, roleRack, roleShare}
	producerRoles      = roles[:3]
	transactionalRoles = roles[1:3]
	consumerRoles      = roles[3:]
)

const (
	roundPause = time.Second
	// abortEvery makes a producer in roleBusy abort one in this many transactions on purpose.
	abortEvery = 4
	// sendsPerPartition is the number of records that an idempotent producer sends to each
	// partition before it waits for their results.
	sendsPerPartition = 3
	// hangTime is the duration after which a failed cell's description mentions a pending call.
	hangTime = 10 * time.Second
)

// The points of a round at which an event can hold a producer.
const (
	nowhere int32 = iota
	betweenRounds
	betweenSends
	beforeCommit
)

// cell is one client object and the application that uses it.
type cell struct {
	driver     *driver
	role, name string
	responses  chan error
	nextNumber int // used only by the goroutine of run

	holdAt     atomic.Int32
	isHeld     atomic.Bool
	goodRounds atomic.Int32 // consecutive rounds without an error

	mu                    sync.Mutex
	ledger                ledger
	firstError, lastError string
	pendingCall           string
	pendingSince          time.Time
}

func newCell(d *driver, role string) *cell {
	return &cell{
		driver:    d,
		role:      role,
		name:      d.client + "-" + role,
		responses: make(chan error, 1),
		ledger:    newLedger(),
	}
}

func (c *cell) isConsumer() bool { return slices.Contains(consumerRoles, c.role) }

func (c *cell) withLock(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *cell) noteError(text string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.lastError = text
	if c.firstError == "" {
		c.firstError = text
	}
}

func (c *cell) noteRecord(number int) {
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case c.isConsumer():
		c.ledger.reads[number]++
	case c.role == roleIdempotent:
		c.ledger.expect(exactlyOnce, number)
	default:
		c.ledger.noteAcknowledgedInTransaction(number)
	}
}

// describeErrors returns the errors since the client's last good round, and a call that hangs.
func (c *cell) describeErrors() string {
	c.mu.Lock()
	defer c.mu.Unlock()

	var parts []string
	if c.firstError != "" {
		parts = append(parts, c.firstError)
	}
	if c.lastError != c.firstError {
		parts = append(parts, c.lastError)
	}
	if c.pendingCall != "" && time.Since(c.pendingSince) > hangTime {
		parts = append(parts, c.pendingCall+" does not return")
	}

	if parts == nil {
		return "no error"
	}
	return strings.Join(parts, errorSeparator)
}

// call runs one command and reports whether it succeeded. It never repeats a send, because only the
// library's own retries are deduplicated.
func (c *cell) call(ctx context.Context, command string, args ...any) bool {
	line := strings.TrimSpace(command + " " + fmt.Sprint(args...))
	c.withLock(func() { c.pendingCall, c.pendingSince = command, time.Now() })
	defer c.withLock(func() { c.pendingCall = "" })

	for {
		err := c.driver.call(ctx, c, line)
		if err == nil {
			return true
		}

		c.noteError(command + ": " + err.Error())
		if !errors.Is(err, errRetriable) || command == "send" || command == "producer" {
			return false
		}
		sleep(ctx, roundPause)
	}
}

func (c *cell) createClient(ctx context.Context, transactionTimeout time.Duration) bool {
	switch c.role {
	case roleGroup:
		return c.call(ctx, "consumer")
	case roleRack:
		return c.call(ctx, "consumer", consumerRack)
	case roleShare:
		return c.call(ctx, "share-consumer")
	case roleIdempotent:
		return c.call(ctx, "producer")
	default:
		return c.call(ctx, "producer", transactionTimeout.Milliseconds())
	}
}

// run creates the client object. For a producer, it then runs rounds until ctx is done.
func (c *cell) run(ctx context.Context, transactionTimeout time.Duration) {
	created := c.createClient(ctx, transactionTimeout)
	if !created || c.isConsumer() {
		return
	}

	for round := 1; ctx.Err() == nil; round++ {
		c.waitIfHeld(ctx, betweenRounds)

		var ok bool
		if c.role == roleIdempotent {
			ok = c.send(ctx, c.takeNumbers(sendsPerPartition*partitions))
		} else {
			ok = c.transact(ctx, c.role == roleOpen || round%abortEvery != 0)
		}

		if ok {
			c.goodRounds.Add(1)
			c.withLock(func() { c.firstError, c.lastError = "", "" })
		} else {
			c.goodRounds.Store(0)
		}
		sleep(ctx, roundPause)
	}
}

func (c *cell) waitIfHeld(ctx context.Context, point int32) {
	for c.holdAt.Load() == point && ctx.Err() == nil {
		c.isHeld.Store(true)
		sleep(ctx, pollInterval)
	}
	c.isHeld.Store(false)
}

func (c *cell) takeNumbers(count int) []int {
	c.nextNumber += count
	return numberRange(c.nextNumber-count, c.nextNumber)
}

func (c *cell) send(ctx context.Context, numbers []int) bool {
	return c.call(ctx, "send", strings.Trim(fmt.Sprint(numbers), "[]"))
}

// transact runs one transaction, and aborts it after any error. It reports whether all calls
// succeeded.
func (c *cell) transact(ctx context.Context, wantCommit bool) bool {
	if !c.call(ctx, "begin") {
		c.call(ctx, "abort") // The previous transaction may still be open.
		return false
	}

	numbers := c.takeNumbers(2 * partitions)
	c.withLock(func() { c.ledger.beginTransaction(numbers) })

	ok := c.fillTransaction(ctx, numbers)
	if ok && wantCommit {
		c.waitIfHeld(ctx, beforeCommit)
		c.expect(atMostOnce, numbers)

		ok = c.call(ctx, "commit")
		if ok {
			c.expect(exactlyOnce, numbers)
			return true
		}
	}

	aborted := c.call(ctx, "abort")
	if aborted {
		c.expect(never, numbers)
	}
	return ok && aborted
}

func (c *cell) fillTransaction(ctx context.Context, numbers []int) bool {
	if !c.send(ctx, numbers[:partitions]) {
		return false
	}

	c.waitIfHeld(ctx, betweenSends)
	if !c.send(ctx, numbers[partitions:]) {
		return false
	}

	return !c.sendsOffsets() || c.call(ctx, "offset", numbers[0])
}

// sendsOffsets reports whether the cell runs transactions that include a consumer offset.
// franz-go commits offsets in a transaction only for a member of a consumer group.
func (c *cell) sendsOffsets() bool {
	return (c.role == roleBusy || c.role == roleOpen) && c.driver.client != "franz-go"
}

func (c *cell) expect(want expectation, numbers []int) {
	c.withLock(func() { c.ledger.expect(want, numbers...) })
}

// countRead returns how many of the records have been read.
func (c *cell) countRead(numbers []int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ledger.countRead(numbers)
}
