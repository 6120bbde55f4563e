package holdfast.boottest;

import static holdfast.boottest.Shop.bean;

import org.springframework.transaction.PlatformTransactionManager;

class JpaManagerTest extends TransactionCases {
  JpaManagerTest() {
    super(bean(PlatformTransactionManager.class));
  }
}
