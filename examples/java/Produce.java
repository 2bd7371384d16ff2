import org.apache.avro.Schema;
import org.apache.avro.generic.GenericRecordBuilder;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Produces one order. The arguments are the customer and the item. */
public final class Produce {
    static final Schema SCHEMA = new Schema.Parser().parse("""
        {"type": "record", "name": "Order", "fields": [{"name": "item", "type": "string"}]}""");

    public static void main(String[] args) throws Exception {
        String customer = args[0];
        var order = new GenericRecordBuilder(SCHEMA).set("item", args[1]).build();
        byte[] value = new Registry().encode("orders-value", order);

        try (var producer = new KafkaProducer<>(Settings.kafka(), new StringSerializer(), new ByteArraySerializer())) {
            producer.send(new ProducerRecord<>("orders", customer, value)).get();
        }
        System.out.println("stored the order of " + customer);
    }
}
