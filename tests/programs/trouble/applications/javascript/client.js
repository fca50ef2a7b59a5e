// KafkaJS applications: correct ones, and ones with common mistakes.
// Arguments: the application and the broker.

const { Kafka, logLevel } = require("kafkajs");

const attempted = new Set();

// Simulates a price lookup that fails on the first attempt for some orders.
function invoice(message) {
  const { order_id: id } = JSON.parse(message.value);
  const isFirst = !attempted.has(id);
  attempted.add(id);
  if (isFirst && id % 8 === 5) throw new Error(`no price yet for order ${id}`);
  return { key: message.key, value: JSON.stringify({ order_id: id, total: 10 * id }) };
}

function invoiceWithRetries(message) {
  try {
    return invoice(message);
  } catch {
    return invoice(message);
  }
}

const write = (producer, output) => producer.send({ topic: "invoices", messages: [output] });

const applications = {
  // Correct: at-least-once processing. KafkaJS commits a record after `eachMessage` returns.
  commitsAfterProcessing: (producer) => ({
    eachMessage: async ({ message }) => {
      await write(producer, invoiceWithRetries(message));
    },
  }),

  // Mistake: the send is not awaited, so the offset may be committed first.
  forgetsToAwait: (producer) => ({
    autoCommitThreshold: 1,
    eachMessage: async ({ message }) => {
      write(producer, invoiceWithRetries(message));
    },
  }),

  // Mistake: an order is logged and skipped if its price lookup fails.
  skipsWhatFails: (producer) => ({
    eachMessage: async ({ message }) => {
      try {
        await write(producer, invoice(message));
      } catch (error) {
        console.error(error.message);
      }
    },
  }),

  // Mistake: the offset is resolved before the invoice is written.
  resolvesTooEarly: (producer) => ({
    autoCommitThreshold: 1,
    eachBatch: async ({ batch, resolveOffset, commitOffsetsIfNecessary }) => {
      for (const message of batch.messages) {
        resolveOffset(message.offset);
        await commitOffsetsIfNecessary();
        await write(producer, invoiceWithRetries(message));
      }
    },
  }),

  // Mistake: a failed order is retried after later orders of the same customer.
  retriesAfterTheOthers: (producer) => ({
    eachBatch: async ({ batch, resolveOffset }) => {
      const failed = [];
      for (const message of batch.messages) {
        try {
          await write(producer, invoice(message));
        } catch {
          failed.push(message);
        }
      }
      for (const message of failed) await write(producer, invoiceWithRetries(message));
      resolveOffset(batch.lastOffset());
    },
  }),
};

async function main(name, broker) {
  const kafka = new Kafka({
    clientId: "billing",
    brokers: [broker],
    logLevel: logLevel.NOTHING,
    retry: { initialRetryTime: 50, maxRetryTime: 500, retries: 20 },
  });
  const producer = kafka.producer();
  const consumer = kafka.consumer({
    groupId: "billing",
    sessionTimeout: 6000,
    heartbeatInterval: 200,
    maxWaitTimeInMs: 100,
  });
  await Promise.all([producer.connect(), consumer.connect()]);
  await consumer.subscribe({ topic: "orders", fromBeginning: true });
  process.once("SIGTERM", async () => {
    await consumer.disconnect();
    await producer.disconnect();
    process.exit(0);
  });
  // After an error that it does not retry, KafkaJS stops the consumer but not the process.
  consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || process.exit(1));
  await consumer.run(applications[name](producer));
}

main(process.argv[2], process.argv[3]);
