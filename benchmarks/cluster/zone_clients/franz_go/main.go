// The franz-go client of one zone. zone_load.py describes its arguments and output.
package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	topic = "events"
	tick  = 5 * time.Millisecond
)

var (
	out     = bufio.NewWriterSize(os.Stdout, 1<<20)
	outLock sync.Mutex
)

func report(flush bool, words ...any) {
	outLock.Lock()
	defer outLock.Unlock()
	fmt.Fprintln(out, words...)
	if flush {
		out.Flush()
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	args := os.Args[1:]
	options := []kgo.Opt{kgo.SeedBrokers(strings.Split(args[0], ",")...), kgo.ClientID(args[1])}
	partitions := map[int32]kgo.Offset{int32(must(strconv.Atoi(args[3]))): kgo.NewOffset().AtStart()}
	options = append(options, kgo.Rack(args[2]),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: partitions}),
		// The values are zeros, and the other clients do not compress by default.
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	if args[6] == "tuned" {
		options = append(options, kgo.ProducerLinger(100*time.Millisecond))
	}
	client := must(kgo.NewClient(options...))
	go produce(client, args[3], must(strconv.ParseFloat(args[4], 64)), make([]byte, must(strconv.Atoi(args[5]))))
	for {
		words := []any{"read"}
		for _, record := range client.PollFetches(context.Background()).Records() {
			words = append(words, string(record.Key))
		}
		report(true, words...)
	}
}

func produce(client *kgo.Client, name string, rate float64, value []byte) {
	stop, cancel := context.WithCancel(context.Background())
	go func() {
		io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	start := time.Now()
	for number := 0; stop.Err() == nil; number++ {
		due := start.Add(time.Duration(float64(number) / rate * float64(time.Second)))
		for time.Now().Before(due) {
			time.Sleep(tick)
		}
		record := &kgo.Record{Topic: topic, Key: []byte(name + "-" + strconv.Itoa(number)), Value: value}
		client.Produce(context.Background(), record, func(_ *kgo.Record, err error) {
			if err != nil {
				report(false, "failed", err)
			} else {
				report(false, "acked", time.Now().UnixMilli(), time.Since(due).Milliseconds())
			}
		})
	}
	client.Flush(context.Background())
	report(true, "flushed")
}
