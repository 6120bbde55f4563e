package holdfast.internal.config;

import holdfast.InvalidException;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.Signature;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The certificates and keys in a PEM file. */
final class Pem {
  private static final Pattern BLOCK =
      Pattern.compile("-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END \\1-----", Pattern.DOTALL);
  private static final int DER_SEQUENCE = 0x30;
  private static final int DER_OCTET_STRING = 0x04;
  private static final byte[] DER_ZERO = {0x02, 0x01, 0x00};

  private final String source;
  private final List<Block> blocks = new ArrayList<>();

  private record Block(String kind, String base64) {}

  /** Splits the text into its blocks. The source names the file in errors. */
  Pem(String source, String content) {
    this.source = source;
    String text = content.replaceAll("(?m)^[ \\t]*#.*", "");
    String rest = BLOCK.matcher(text).replaceAll("");
    if (rest.contains("-----BEG") || rest.contains("-----END")) {
      throw new InvalidException(source + " has a PEM block without its BEGIN or END line");
    }
    Matcher match = BLOCK.matcher(text);
    while (match.find()) {
      if (match.group().contains("ENCRYPTED")) {
        throw new InvalidException(source + " is encrypted: remove the passphrase");
      }
      blocks.add(new Block(match.group(1), match.group(2).replaceAll("[^!-~]|\\\\[nr]", "")));
    }
    if (blocks.isEmpty()) {
      throw new InvalidException(source + " is empty or not in PEM format");
    }
  }

  /** Returns the certificates, of which there is at least one. */
  List<Certificate> certificates() {
    List<Certificate> found = new ArrayList<>();
    try {
      CertificateFactory factory = CertificateFactory.getInstance("X.509");
      for (Block block : blocks) {
        if (block.kind().equals("CERTIFICATE")) {
          found.add(factory.generateCertificate(new ByteArrayInputStream(decode(block))));
        }
      }
    } catch (CertificateException e) {
      throw new InvalidException(source + " has a damaged certificate: " + e.getMessage(), e);
    }
    if (found.isEmpty()) {
      throw new InvalidException(source + " has no certificate");
    }
    return found;
  }

  /**
   * Returns the private key that belongs to a public key. In a handshake, a mismatch would look
   * like a network error.
   */
  PrivateKey keyFor(PublicKey publicKey) throws GeneralSecurityException {
    Block block =
        blocks.stream()
            .filter(candidate -> candidate.kind().endsWith("PRIVATE KEY"))
            .findFirst()
            .orElseThrow(() -> new InvalidException(source + " has no private key"));
    byte[] encoded = decode(block);
    if (!block.kind().equals("PRIVATE KEY")) {
      encoded = wrapAsPkcs8(encoded, publicKey);
    }
    String algorithm = publicKey.getAlgorithm();
    PrivateKey key =
        KeyFactory.getInstance(algorithm).generatePrivate(new PKCS8EncodedKeySpec(encoded));
    Signature signature =
        Signature.getInstance(
            switch (algorithm) {
              case "EC" -> "SHA256withECDSA";
              case "RSA" -> "SHA256withRSA";
              default -> algorithm;
            });
    signature.initSign(key);
    signature.update(publicKey.getEncoded());
    byte[] signed = signature.sign();
    signature.initVerify(publicKey);
    signature.update(publicKey.getEncoded());
    if (!signature.verify(signed)) {
      throw new GeneralSecurityException("the key belongs to another certificate");
    }
    return key;
  }

  private byte[] decode(Block block) {
    try {
      return Base64.getDecoder().decode(block.base64());
    } catch (IllegalArgumentException e) {
      throw new InvalidException(source + " has a damaged PEM block", e);
    }
  }

  /**
   * Wraps a SEC 1 or PKCS #1 key, which Java cannot read. PKCS #8 adds a version and the algorithm
   * identifier, which is the first element of the encoded public key.
   */
  private static byte[] wrapAsPkcs8(byte[] key, PublicKey publicKey) {
    byte[] info = publicKey.getEncoded();
    int start = info[1] < 0 ? 2 + (info[1] & 0x7f) : 2;
    byte[] algorithm = Arrays.copyOfRange(info, start, start + 2 + (info[start + 1] & 0x7f));
    ByteArrayOutputStream content = new ByteArrayOutputStream();
    content.writeBytes(DER_ZERO);
    content.writeBytes(algorithm);
    content.writeBytes(der(DER_OCTET_STRING, key));
    return der(DER_SEQUENCE, content.toByteArray());
  }

  private static byte[] der(int tag, byte[] content) {
    ByteArrayOutputStream element = new ByteArrayOutputStream();
    element.write(tag);
    if (content.length > 0xff) {
      element.write(0x82);
      element.write(content.length >> 8);
    } else if (content.length > 0x7f) {
      element.write(0x81);
    }
    element.write(content.length);
    element.writeBytes(content);
    return element.toByteArray();
  }
}
