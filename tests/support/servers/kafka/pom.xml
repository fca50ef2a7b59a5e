<?xml version="1.0" encoding="UTF-8"?>
<!-- Apache Kafka, its clients and its command-line tools: what tests and benchmarks run beside Tidings. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>tidings.tests</groupId>
  <artifactId>kafka</artifactId>
  <version>1</version>
  <properties>
    <kafka.version>4.4.0</kafka.version>
  </properties>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka_2.13</artifactId>
      <version>${kafka.version}</version>
    </dependency>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka-tools</artifactId>
      <version>${kafka.version}</version>
    </dependency>
    <dependency>
      <!-- Prints what went wrong, with the exception's name, to stderr. -->
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-simple</artifactId>
      <version>1.7.36</version>
    </dependency>
  </dependencies>
</project>
