// Uses a topic with generated stubs or with franz-go, and prints one figure.
//
//	load publish|produce ADDRESS TOPIC RECORDS RECORDS_PER_CALL    MB/s, with records of 1 KiB
//	load subscribe|consume ADDRESS TOPIC RECORDS                   the same
//	load plain|numbered|atomic ADDRESS TOPIC CALLS                 the median ms of a call with one record
//	load produce-one|transaction ADDRESS TOPIC CALLS               the same with franz-go
//	load slow ADDRESS TOPIC RECORDS_PER_SECOND                     the seconds that a slow member is behind
//	load join ADDRESS TOPIC                                        the seconds until a second member gets a record
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	pb "example/ottla/v1"
)

const callsInFlight, smallBytes, workPerResponse = 32, 200, 100 * time.Millisecond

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

func argument(index int) int { return must(strconv.Atoi(os.Args[index])) }

func key(number int) []byte { return strconv.AppendInt(nil, int64(number), 10) }

func stubs() pb.LogServiceClient {
	return pb.NewLogServiceClient(must(grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))))
}

func publish(records int) {
	client, recordsPerCall := stubs(), argument(5)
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
		kgo.MaxBufferedRecords(argument(5)*callsInFlight)))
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

func megabytesPerSecond(work func(records int)) float64 {
	began := time.Now()
	work(argument(4))
	return float64(argument(4)*len(value)) / 1e6 / time.Since(began).Seconds()
}

func medianMs(call func(number int)) float64 {
	times := make([]time.Duration, argument(4))
	for index := range times {
		began := time.Now()
		call(index + 1)
		times[index] = time.Since(began)
	}
	slices.Sort(times)
	return times[len(times)/2].Seconds() * 1000
}

func small(number int) []*pb.PlainRecord {
	return []*pb.PlainRecord{{KeyBytes: key(number), ValueBytes: value[:smallBytes]}}
}

func plainCall() func(int) {
	client := stubs()
	return func(number int) { must(client.Publish(ctx, &pb.PublishRequest{Topic: topic, Records: small(number)})) }
}

func numberedCall() func(int) {
	client := stubs()
	producer := must(client.CreateProducer(ctx, &pb.CreateProducerRequest{})).Producer
	return func(number int) {
		must(client.Publish(ctx, &pb.PublishRequest{Topic: topic, Producer: producer, Sequence: uint64(number), Records: small(number)}))
	}
}

func atomicCall() func(int) {
	client := stubs()
	producer := must(client.CreateProducer(ctx, &pb.CreateProducerRequest{TransactionalId: rand.Text()})).Producer
	return func(number int) {
		must(client.PublishAtomic(ctx, &pb.PublishAtomicRequest{
			Producer: producer, Sequence: uint64(number), Writes: []*pb.TopicRecords{{Topic: topic, Records: small(number)}}}))
	}
}

func kafkaCall(isTransaction bool) func(int) {
	options := []kgo.Opt{kgo.SeedBrokers(address), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0)}
	if isTransaction {
		options = append(options, kgo.TransactionalID(rand.Text()))
	}
	client := must(kgo.NewClient(options...))
	return func(number int) {
		if isTransaction {
			check(client.BeginTransaction())
			defer func() { check(client.EndTransaction(ctx, kgo.TryCommit)) }()
		}
		check(client.ProduceSync(ctx, &kgo.Record{Topic: topic, Key: key(number), Value: value[:smallBytes]}).FirstErr())
	}
}

// A member that works on each response, and then acknowledges it. Reports the age of the response's first record.
func member(group string, recordsMax uint32) <-chan time.Duration {
	client, ages := stubs(), make(chan time.Duration, 10_000)
	stream := must(client.Subscribe(ctx, &pb.SubscribeRequest{
		Topic: topic, Group: group, From: &pb.SubscribeRequest_Earliest{}, AsBytes: true, MaxResponseRecords: recordsMax}))
	must(stream.Header())
	go func() {
		for {
			response := must(stream.Recv())
			ages <- time.Since(time.UnixMilli(response.Records[0].TimestampMs))
			time.Sleep(workPerResponse)
			must(client.Ack(ctx, &pb.AckRequest{AckTokens: []string{response.AckToken}}))
		}
	}()
	return ages
}

// The largest age at which a slow member gets a record, within 30 seconds.
func slow() float64 {
	const ticksPerSecond, seconds = 50, 30
	ages, client, ticks := member(rand.Text(), 0), stubs(), time.Tick(time.Second/ticksPerSecond)
	for tick := range ticksPerSecond * seconds {
		request := &pb.PublishRequest{Topic: topic}
		for index := range argument(4) / ticksPerSecond {
			request.Records = append(request.Records, small(tick*ticksPerSecond+index)...)
		}
		must(client.Publish(ctx, request))
		<-ticks
	}
	largest := <-ages
	for range len(ages) {
		largest = max(largest, <-ages)
	}
	return largest.Seconds()
}

// The topic has more records than a member takes in a minute.
func join() float64 {
	group := rand.Text()
	member(group, 10)
	time.Sleep(10 * time.Second)
	began := time.Now()
	<-member(group, 10)
	return time.Since(began).Seconds()
}

func main() {
	rand.Read(value)
	fmt.Println(map[string]func() float64{
		"publish":     func() float64 { return megabytesPerSecond(publish) },
		"subscribe":   func() float64 { return megabytesPerSecond(subscribe) },
		"produce":     func() float64 { return megabytesPerSecond(produce) },
		"consume":     func() float64 { return megabytesPerSecond(consume) },
		"plain":       func() float64 { return medianMs(plainCall()) },
		"numbered":    func() float64 { return medianMs(numberedCall()) },
		"atomic":      func() float64 { return medianMs(atomicCall()) },
		"produce-one": func() float64 { return medianMs(kafkaCall(false)) },
		"transaction": func() float64 { return medianMs(kafkaCall(true)) },
		"slow":        slow,
		"join":        join,
	}[os.Args[1]]())
}
