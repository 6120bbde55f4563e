/*M!999999\- enable the sandbox mode */ 

/*!40101 SET @OLD_CHARACTER_SET_CLIENT=@@CHARACTER_SET_CLIENT */;
/*!40101 SET @OLD_CHARACTER_SET_RESULTS=@@CHARACTER_SET_RESULTS */;
/*!40101 SET @OLD_COLLATION_CONNECTION=@@COLLATION_CONNECTION */;
/*!40101 SET NAMES utf8mb4 */;
/*!40103 SET @OLD_TIME_ZONE=@@TIME_ZONE */;
/*!40103 SET TIME_ZONE='+00:00' */;
/*!40014 SET @OLD_UNIQUE_CHECKS=@@UNIQUE_CHECKS, UNIQUE_CHECKS=0 */;
/*!40014 SET @OLD_FOREIGN_KEY_CHECKS=@@FOREIGN_KEY_CHECKS, FOREIGN_KEY_CHECKS=0 */;
/*!40101 SET @OLD_SQL_MODE=@@SQL_MODE, SQL_MODE='NO_AUTO_VALUE_ON_ZERO' */;
/*!40111 SET @OLD_SQL_NOTES=@@SQL_NOTES, SQL_NOTES=0 */;
DROP TABLE IF EXISTS `holdfast_gate`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `holdfast_gate` (
  `lock_name` varbinary(512) NOT NULL,
  `active` varbinary(64) NOT NULL,
  PRIMARY KEY (`lock_name`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `holdfast_gate` WRITE;
/*!40000 ALTER TABLE `holdfast_gate` DISABLE KEYS */;
INSERT INTO `holdfast_gate` VALUES
('',''),
('customer:42/café','01000000000000000000000000000000');
/*!40000 ALTER TABLE `holdfast_gate` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `holdfast_gate_intent`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `holdfast_gate_intent` (
  `lock_name` varbinary(512) NOT NULL,
  `domain` varbinary(64) NOT NULL,
  `slot` int(10) unsigned NOT NULL,
  `number` bigint(20) unsigned NOT NULL,
  `token` varbinary(2048) NOT NULL,
  PRIMARY KEY (`lock_name`,`domain`,`slot`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `holdfast_gate_intent` WRITE;
/*!40000 ALTER TABLE `holdfast_gate_intent` DISABLE KEYS */;
INSERT INTO `holdfast_gate_intent` VALUES
('customer:42/café','01000000000000000000000000000000',0,1152921504606846983,'1152921504606846983@01000000000000000000000000000000.0000000000000001.x0.customer%3A42/caf%C3%A9');
/*!40000 ALTER TABLE `holdfast_gate_intent` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `holdfast_gate_mark`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `holdfast_gate_mark` (
  `lock_name` varbinary(512) NOT NULL,
  `domain` varbinary(64) NOT NULL,
  `slot` int(10) unsigned NOT NULL,
  `number` bigint(20) unsigned NOT NULL,
  `token` varbinary(2048) NOT NULL,
  `raised_at` datetime(6) NOT NULL,
  `raised_by` varbinary(512) NOT NULL,
  PRIMARY KEY (`lock_name`,`domain`,`slot`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `holdfast_gate_mark` WRITE;
/*!40000 ALTER TABLE `holdfast_gate_mark` DISABLE KEYS */;
INSERT INTO `holdfast_gate_mark` VALUES
('customer:42/café','01000000000000000000000000000000',0,1152921504606846983,'1152921504606846983@01000000000000000000000000000000.0000000000000001.x0.customer%3A42/caf%C3%A9','2027-01-08 22:29:52.519088','process 17339 on vm');
/*!40000 ALTER TABLE `holdfast_gate_mark` ENABLE KEYS */;
UNLOCK TABLES;
DROP TABLE IF EXISTS `holdfast_gate_step`;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `holdfast_gate_step` (
  `id` varbinary(64) NOT NULL,
  `begun_at` datetime NOT NULL,
  PRIMARY KEY (`id`),
  KEY `begun_at` (`begun_at`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;

LOCK TABLES `holdfast_gate_step` WRITE;
/*!40000 ALTER TABLE `holdfast_gate_step` DISABLE KEYS */;
/*!40000 ALTER TABLE `holdfast_gate_step` ENABLE KEYS */;
UNLOCK TABLES;
/*!40103 SET TIME_ZONE=@OLD_TIME_ZONE */;

/*!40101 SET SQL_MODE=@OLD_SQL_MODE */;
/*!40014 SET FOREIGN_KEY_CHECKS=@OLD_FOREIGN_KEY_CHECKS */;
/*!40014 SET UNIQUE_CHECKS=@OLD_UNIQUE_CHECKS */;
/*!40101 SET CHARACTER_SET_CLIENT=@OLD_CHARACTER_SET_CLIENT */;
/*!40101 SET CHARACTER_SET_RESULTS=@OLD_CHARACTER_SET_RESULTS */;
/*!40101 SET COLLATION_CONNECTION=@OLD_COLLATION_CONNECTION */;
/*!40111 SET SQL_NOTES=@OLD_SQL_NOTES */;

