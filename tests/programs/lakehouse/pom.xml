<?xml version="1.0" encoding="UTF-8"?>
<!-- What Spark needs to read Iceberg tables. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>tidings.tests</groupId>
  <artifactId>lakehouse</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>org.apache.iceberg</groupId>
      <artifactId>iceberg-spark-runtime-4.1_2.13</artifactId>
      <version>1.12.0</version>
    </dependency>
    <dependency>
      <groupId>org.apache.iceberg</groupId>
      <artifactId>iceberg-aws-bundle</artifactId>
      <version>1.12.0</version>
    </dependency>
  </dependencies>
</project>
