// Copies orders to invoices at least once: offsets are committed after the writes were acknowledged.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/segmentio/kafka-go"
)

// fetch returns the next order, and those that follow it at once.
func fetch(running context.Context, reader *kafka.Reader) []kafka.Message {
	first, err := reader.FetchMessage(running)
	if running.Err() != nil {
		return nil
	}
	check(err)
	orders := []kafka.Message{first}
	soon, cancel := context.WithTimeout(running, 20*time.Millisecond)
	defer cancel()
	for {
		order, err := reader.FetchMessage(soon)
		if err != nil {
			return orders
		}
		orders = append(orders, order)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	server := os.Getenv("KAFKA_BOOTSTRAP_SERVERS")
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers:           []string{server},
		GroupID:           "billing",
		Topic:             "orders",
		MinBytes:          1,
		MaxBytes:          1 << 20,
		MaxWait:           time.Second,
		HeartbeatInterval: 200 * time.Millisecond,
		JoinGroupBackoff:  200 * time.Millisecond,
	})
	writer := &kafka.Writer{
		Addr:         kafka.TCP(server),
		Topic:        "invoices",
		Balancer:     &kafka.Hash{},
		RequiredAcks: kafka.RequireAll,
		BatchSize:    2,
		BatchTimeout: 10 * time.Millisecond,
	}
	running, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	for orders := fetch(running, reader); orders != nil; orders = fetch(running, reader) {
		var invoices []kafka.Message
		for _, order := range orders {
			// kafka-go delivers transaction markers as records. With an argument, they are copied too.
			if len(os.Args) > 1 || (len(order.Value) > 0 && order.Value[0] == '{') {
				invoices = append(invoices, kafka.Message{Key: order.Key, Value: order.Value})
			}
		}
		check(writer.WriteMessages(context.Background(), invoices...))
		check(reader.CommitMessages(context.Background(), orders...))
	}
	check(reader.Close())
}
