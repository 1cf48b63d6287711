// Writes or reads records of 1 KiB with generated stubs or with franz-go, and prints the MB/s.
//
//	load publish|subscribe|produce|consume ADDRESS TOPIC RECORDS
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	pb "example/ottla/v1"
)

const recordsPerCall, callsInFlight = 1000, 32

var (
	ctx            = context.Background()
	address, topic = os.Args[2], os.Args[3]
	value          = make([]byte, 1024)
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](result T, err error) T {
	check(err)
	return result
}

func key(number int) []byte { return strconv.AppendInt(nil, int64(number), 10) }

func stubs() pb.LogServiceClient {
	return pb.NewLogServiceClient(must(grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))))
}

func publish(records int) {
	client := stubs()
	producer := must(client.CreateProducer(ctx, &pb.CreateProducerRequest{})).Producer
	stream, unanswered := must(client.PublishStream(ctx)), make(chan bool, callsInFlight)
	go func() {
		for call := range records / recordsPerCall {
			request := &pb.PublishStreamRequest{Topic: topic, Producer: producer, Sequence: uint64(call + 1)}
			for index := range recordsPerCall {
				request.Records = append(request.Records, &pb.PlainRecord{KeyBytes: key(call*recordsPerCall + index), ValueBytes: value})
			}
			unanswered <- true
			check(stream.Send(request))
		}
	}()
	for range records / recordsPerCall {
		must(stream.Recv())
		<-unanswered
	}
}

// Acknowledges in the background, as franz-go commits.
func subscribe(records int) {
	client, tokens := stubs(), make(chan string, 1000)
	stream := must(client.Subscribe(ctx, &pb.SubscribeRequest{
		Topic: topic, Group: rand.Text(), From: &pb.SubscribeRequest_Earliest{}, AsBytes: true}))
	go func() {
		for records > 0 {
			response := must(stream.Recv())
			records -= len(response.Records)
			tokens <- response.AckToken
		}
		close(tokens)
	}()
	for token := range tokens {
		request := &pb.AckRequest{AckTokens: []string{token}}
		for range len(tokens) {
			request.AckTokens = append(request.AckTokens, <-tokens)
		}
		must(client.Ack(ctx, request))
	}
}

func produce(records int) {
	client := must(kgo.NewClient(kgo.SeedBrokers(address), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.MaxBufferedRecords(recordsPerCall*callsInFlight)))
	for number := range records {
		client.Produce(ctx, &kgo.Record{Topic: topic, Key: key(number), Value: value}, func(_ *kgo.Record, err error) { check(err) })
	}
	check(client.Flush(ctx))
}

func consume(records int) {
	client := must(kgo.NewClient(kgo.SeedBrokers(address), kgo.ConsumerGroup(rand.Text()), kgo.ConsumeTopics(topic)))
	for records > 0 {
		fetches := client.PollFetches(ctx)
		check(fetches.Err())
		records -= fetches.NumRecords()
	}
	check(client.CommitUncommittedOffsets(ctx))
}

func main() {
	rand.Read(value)
	records, began := must(strconv.Atoi(os.Args[4])), time.Now()
	map[string]func(int){"publish": publish, "subscribe": subscribe, "produce": produce, "consume": consume}[os.Args[1]](records)
	fmt.Println(float64(records*len(value)) / 1e6 / time.Since(began).Seconds())
}
