package netns

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

const (
	delayDevice       = "delay"
	delayTable        = 7 // the routing table that leads to delayDevice
	delayedPacketsMax = 1 << 16
)

// delayLine returns the packets of a TUN device after a delay. Unlike netem, it needs no kernel module.
type delayLine struct {
	device      *os.File
	oneWayNanos atomic.Int64
	results     chan error // of both goroutines
}

type delayedPacket struct {
	data  []byte
	dueAt time.Time
}

func startDelayLine(router namespace) (*delayLine, error) {
	d := &delayLine{results: make(chan error, 2)}
	if err := router.call(d.openDevice); err != nil {
		return nil, fmt.Errorf("create a TUN device: %w", err)
	}

	packets := make(chan delayedPacket, delayedPacketsMax)
	go func() { d.results <- d.receive(packets) }()
	go func() { d.results <- d.send(packets) }()
	return d, nil
}

func (d *delayLine) openDevice() error {
	request, err := unix.NewIfreq(delayDevice)
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)

	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return errors.Join(err, unix.Close(fd))
	}

	d.device = os.NewFile(uintptr(fd), delayDevice)
	return nil
}

func (d *delayLine) receive(packets chan<- delayedPacket) error {
	defer close(packets)

	for buffer := make([]byte, 1<<16); ; {
		n, err := d.device.Read(buffer)
		if err != nil {
			return err
		}
		packets <- delayedPacket{bytes.Clone(buffer[:n]), time.Now().Add(time.Duration(d.oneWayNanos.Load()))}
	}
}

// send continues after an error, so that receive never blocks.
func (d *delayLine) send(packets <-chan delayedPacket) (err error) {
	for p := range packets {
		time.Sleep(time.Until(p.dueAt))
		if _, writeErr := d.device.Write(p.data); err == nil {
			err = writeErr
		}
	}
	return err
}

func (d *delayLine) close() error {
	err := d.device.Close()
	for range cap(d.results) {
		if result := <-d.results; !errors.Is(result, os.ErrClosed) {
			err = errors.Join(err, result)
		}
	}
	return err
}
